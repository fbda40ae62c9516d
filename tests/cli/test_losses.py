"""The lines of `skep status` on what a dead host would lose."""

from skep.model.views.volume_views import BackupAge, StackBackupAges
from tests.api.front_double import STACK, FrontDouble
from tests.cli.shell import Shell


def test_status_rounds_the_ages_up_and_names_unsaved_volumes(shell: Shell, front: FrontDouble) -> None:
    front.script.append((STACK,))
    front.backup_ages.listed = (
        StackBackupAges("shop", BackupAge(1, 61), BackupAge(1, 7300), miss="only the dumps are saved"),
        StackBackupAges("wiki", files=BackupAge(1, None), unsaved=("wiki_data",)),
    )
    assert (
        "A dead host would lose:\n"
        "  shop: 2 min of database writes, 3 h of files\n"
        "    Last frequent backup: only the dumps are saved\n"
        "  wiki: all of wiki_data (no backup), an unknown span of files\n"
    ) in shell.skep("status").out
