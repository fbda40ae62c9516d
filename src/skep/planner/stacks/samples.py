"""Keeps published passwords offline, unless the stack's file accepts them, and names those that are online."""

from collections.abc import Collection, Iterator, Sequence

from skep.model.doctor.doctor import Check, CheckResult, Finding
from skep.model.errors import Fault
from skep.model.spec import StackSpec, WorkloadSpec


def sample_faults(spec: StackSpec, existing: Collection[str]) -> Iterator[Fault]:
    """Refuse the published passwords that only new services have. `existing` are the full names of the others."""
    services = spec.contents.services
    online = {name for one in services if one.body.get("Name") in existing for name in one.options.samples}
    refused = {
        name: one.name
        for one in services
        for name in one.options.samples
        if name not in online and name not in one.options.kept_samples
    }
    if refused:
        names = ", ".join(refused)
        yield Fault(
            f"strangers know or can guess the password in {names}. Choose your own with "
            f"`skep env set {spec.name} NAME`, and write `${{NAME}}` wherever a file has the old one. "
            "If existing data needs it, add "
            f"`keep_samples: [{names}]` to the file's top-level `x-skep`",
            f"services.{next(iter(refused.values()))}",
            lasting=True,
        )


def sample_findings(workloads: Sequence[WorkloadSpec]) -> Iterator[Finding]:
    """A warning for each stack that runs with a published password."""
    samples: dict[str, set[str]] = {}
    for origin in (spec.stack for spec in workloads if spec.stack and spec.stack.options.samples):
        samples.setdefault(origin.stack, set()).update(origin.options.samples)
    for stack, names in sorted(samples.items()):
        detail = f"strangers know or can guess {', '.join(sorted(names))} of stack {stack}"
        advice = f"change each in its application or database, then run `skep env set {stack} NAME`, and deploy"
        yield Finding(Check.PASSWORDS, CheckResult.WARNING, detail, advice)
