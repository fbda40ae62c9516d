"""The command that adopts a stack that runs without skep."""

import shlex


def adopt_command(stack: str, cluster: str | None) -> str:
    """The shell command that adopts a stack. Its name is a label, which can hold any text.

    `cluster` is None if the server has only one.
    """
    options = ["--adopt"] if cluster is None else ["--adopt", "--cluster", cluster]
    words = [*options, "--", stack] if stack.startswith("-") else [stack, *options]
    return shlex.join(["skep", "stack", "deploy", "-c", "FILE", *words])
