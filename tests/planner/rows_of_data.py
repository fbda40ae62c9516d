"""Machines that hold pinned data."""

from skep.model.plan import NoteKind
from tests.planner.notation import cattle, managers, pets
from tests.planner.row import Row

HELD = (NoteKind.HOLDS_DATA,)
GAVE_UP = "failed start m1 3 50"

DATA = [
    Row("data that nothing threatens is no hold", cattle(2), "m1$ m2", "", then="no turn"),
    # rollouts
    Row("a rollout reports its hold at once", cattle(2), "m1~$ m2~", "create Outdated", HELD),
    Row("a rollout takes the machine without data", cattle(2), "m1~ m2~$ m3", "drain m1 Outdated", HELD),
    Row("a held machine gets no successor", cattle(2), "m1~$ m3", "", HELD, then="no turn"),
    Row("a successor that came before the pin goes again", cattle(1), "m1~$ m2", "drain m2 Surplus", HELD),
    Row("a stopped and outdated machine with data is started", cattle(1), "m1~-$", "start m1 Stopped", HELD),
    Row("the other pets are rolled", pets("ab"), "a=m1~ b=m2~$", "drain m1 Outdated", HELD),
    Row("the other managers are rolled", managers("abc", 1), "a=m1* b=m2~ c=m3~$", "drain m2 Outdated", HELD),
    Row("a paused rollout holds nothing", cattle(1, paused="by ann"), "m1~$", "", (NoteKind.PAUSED,)),
    # scale-ins
    Row("a scale-in takes another machine", cattle(1), "m1 m2$", "drain m1 Surplus"),
    Row("a scale-in holds if all have data", cattle(1), "m1$ m2$", "", HELD, then="no turn"),
    Row("a scale-in goes as far as it can", cattle(0), "m1$ m2", "drain m2 Surplus", HELD),
    Row("a surplus machine with data is started", cattle(0), "m1-$", "start m1 Stopped", HELD),
    Row("a pet with data stays without its ID", pets("a"), "a=m1 b=m2$", "", HELD),
    Row("data stays while health is unknown", cattle(0), "m1-$", "start m1 Stopped", HELD, silent="health"),
    # repairs
    Row("a machine with data may be unhealthy for a while", cattle(2), "m1!$ m2", ""),
    Row(
        "an unhealthy machine with data gets a replacement beside it",
        cattle(2, 0, 1),
        "m1!!$ m2",
        "create Missing",
        HELD,
    ),
    Row("it gets only one", cattle(2), "m1!!$ m2 m3+", "", HELD),
    Row("then the group rests", cattle(2), "m1!!$ m2 m3", "", HELD, then="no turn"),
    Row("its replacement outlives a restart of skep", cattle(2, 0, 1), "m1!$ m2 m3", "", HELD),
    Row("its replacement goes when it has recovered", cattle(2), "m1$ m2 m3", "drain m3 Surplus"),
    Row(
        "it does not stop the repair of others", cattle(2), "m1!!$ m2!! m3", "drain m2 Unhealthy, create Missing", HELD
    ),
    Row("many unhealthy machines get none", cattle(2), "m1!!$ m2!!$", "", (NoteKind.REMEDIATION_RESTRICTED,)),
    Row("failed starts destroy no data", cattle(1), "m1-$", "start m1 Stopped, create Missing", HELD, GAVE_UP),
    Row(
        "a machine that stays stopped waits for its next start",
        cattle(1),
        "m1-!!$ m2",
        "",
        (*HELD, NoteKind.BACKING_OFF),
        "failed start m1 9 400",
        then="in 300 s",
    ),
    Row("an unhealthy pet with data stays", pets("ab"), "a=m1!!$ b=m2", "", HELD),
    Row("an unhealthy manager with data stays", managers("abc"), "a=m1* b=m2 c=m3!!$", "", HELD),
    Row("a machine in an error state keeps its disk", cattle(1), "m1%$", "create Missing", HELD),
    Row("a machine that is gone is replaced at once", cattle(1), "m1x$", "destroy m1 Dead, create Missing"),
    Row("the deletion of a group takes its data", cattle(0, removed=True), "m1$", "drain m1 Removed"),
]
