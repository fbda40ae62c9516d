"""The command `completion`."""

import click
from click.shell_completion import get_completion_class

from skep.cli.grammar.parameters import COMPLETION_VARIABLE
from skep.cli.terminal.output import print_data


def completion(shell: str) -> None:
    """Print the shell completion script.

    The script completes commands, options, and the names of groups, workloads, stacks and clusters.

    \b
    Examples:
      skep completion bash > /etc/bash_completion.d/skep
      skep completion zsh > "${fpath[1]}/_skep"
      skep completion fish > ~/.config/fish/completions/skep.fish
    """
    script = get_completion_class(shell)
    assert script is not None, "the table names shells that Click knows"
    print_data(script(click.Command("skep"), {}, "skep", COMPLETION_VARIABLE).source())
