"""The responses from which the status is made."""

from collections.abc import Sequence
from dataclasses import dataclass

from skep.cli.responses import DomainHistoryView, KeyView, ProblemView, StackBackupAges, Status, UnmanagedStackView
from skep.cli.views import tables
from skep.cli.views.domain_lines import Domain, domains
from skep.model.suggest import NO_HEARTBEAT, NO_RECEIVER


@dataclass(frozen=True, slots=True)
class Facts:
    """The status and its optional parts. A part is empty if the server lacks it, or hides it from this user.

    source: the line about the git source, or the reason why it could not be fetched.
    history_errors, unmanaged_errors: the lines that replace a part whose request has failed.
    """

    status: Status
    source: Sequence[str]
    histories: Sequence[DomainHistoryView]
    history_errors: Sequence[str]
    unmanaged: Sequence[UnmanagedStackView]
    unmanaged_errors: Sequence[str]

    @property
    def objects(self) -> list[KeyView]:
        """All groups, stacks and workloads, but for the sandboxes and their services."""
        return [view for view in tables.objects(self.status) if not view.get("sandbox")]

    @property
    def sandboxes(self) -> list[KeyView]:
        """The stacks that are closed copies of others."""
        return [view for view in self.status["stacks"] if view.get("sandbox")]

    @property
    def domains(self) -> list[Domain]:
        """All domains, the worst first."""
        return domains(self.objects)

    @property
    def problems(self) -> Sequence[ProblemView]:
        """All problems, with their parts."""
        return self.status["problems"]

    @property
    def backup_ages(self) -> Sequence[StackBackupAges]:
        """The ages of each stack's backups."""
        return self.status.get("backupAges", ())

    @property
    def needs_user(self) -> bool:
        """Whether a problem needs the user."""
        return any(problem["attention"] == "needs-you" for problem in self.problems)

    @property
    def receiver_lines(self) -> list[str]:
        """The paragraph about an installation whose alerts reach nobody, or would end with its only manager."""
        if self.status.get("lacksReceiver"):
            return ["", NO_RECEIVER]
        return ["", NO_HEARTBEAT] if self.status.get("lacksHeartbeat") else []
