"""Cattle and pets: workers of every kind."""

from dataclasses import replace

from skep.model.plan import NoteKind
from skep.model.state import Desired
from tests.planner.notation import cattle, pets
from tests.planner.row import Row

N = NoteKind
HOLD = "no cluster yet"


def drained(size: int, **other: object) -> Desired:
    """Workers of a Swarm, of which three may be unavailable."""
    return replace(cattle(size, 0, 3), drains_max=1, **other)  # type: ignore[arg-type]


CATTLE = [
    Row("an empty group is filled", cattle(3), "", "create Missing, create Missing, create Missing"),
    Row("what is there and under way counts", cattle(3), "m1", "create Missing", under_way="create #r"),
    Row("a creation whose member was seen counts once", cattle(2), "m1+#r", "create Missing", under_way="create #r"),
    Row("nothing is done where all is well", cattle(2), "m1 m2", ""),
    Row("at most ten are made at once (N39)", cattle(12), "", ", ".join(["create Missing"] * 10)),
    Row(
        "those in flight count against the limit",
        cattle(30),
        "",
        "",
        under_way=", ".join(f"create #r{i}" for i in range(10)),
    ),
    Row("the youngest of equals goes (N34)", cattle(2), "m1 m2 m3", "drain m3 Surplus"),
    Row("one drain at a time (N15)", cattle(1), "m1 m2 m3", "drain m3 Surplus"),
    Row("one drain at a time, also under way (N15)", cattle(1), "m1 m2 m3", "", under_way="drain m3"),
    Row(
        "more at a time where the user allows it", cattle(2, 0, 2), "m1 m2 m3 m4", "drain m4 Surplus, drain m3 Surplus"
    ),
    Row("no healthy one goes before a sick one (W18)", cattle(2), "m1 m2! m3", "drain m2 Surplus"),
    Row(
        "a stopped one goes before a pending one, and that before a sick one",
        cattle(2, 0, 2),
        "m1! m2+ m3-",
        "destroy m3 Surplus",
    ),
    Row("a pending one goes before a sick one", cattle(1, 0, 1), "m1! m2+", "drain m2 Surplus"),
    Row(
        "an outdated one goes before a current one of the same health (W19)",
        cattle(2),
        "m1~ m2 m3 m4",
        "drain m1 Surplus",
    ),
    Row("what stopped and is surplus is not started", cattle(1), "m1 m2- m3-", "destroy m3 Surplus"),
    Row("surplus of unknown health stays", cattle(1), "m1. m2.", "", silent="health"),
    Row("surplus that does not run goes even so", cattle(1), "m1. m2-", "destroy m2 Surplus", silent="health"),
    Row("a sick current one goes before a healthy outdated one", cattle(2), "m1~ m2! m3 m4", "drain m2 Surplus"),
    Row("a half-made member of an old spec is overtaken (W45)", cattle(1, 1), "m1 m2~+ m3", "drain m2 Superseded"),
    Row("what nobody answers for is not surplus", cattle(1), "m1 m2?", "", silent="box"),
    Row("a known one is spared for an unknown one", cattle(2), "m1 m2 m3?", "", silent="box"),
    Row("what stopped is started, not replaced", cattle(2), "m1 m2-", "start m2 Stopped"),
    Row("a start is not begun twice", cattle(2), "m1 m2-", "", under_way="start m2"),
    Row("a start that failed waits", cattle(2), "m1 m2-", "", (N.BACKING_OFF,), "failed start m2 1 120"),
    Row(
        "a start that failed is tried again", cattle(2), "m1 m2-", "start m2 Stopped", under_way="failed start m2 2 100"
    ),
    Row(
        "hopeless starts end, and the place is filled",
        cattle(2),
        "m1 m2-",
        "destroy m2 Dead, create Missing",
        under_way="failed start m2 3 90",
    ),
    Row("what is gone leaves the cluster and is replaced", cattle(2), "m1 m2x", "destroy m2 Dead, create Missing"),
    Row("what is gone is cleaned up once", cattle(2), "m1 m2x", "", under_way="destroy m2, create #r"),
    Row(
        "a creation under way on a member that is gone is let finish",
        cattle(1),
        "m1x#r",
        "",
        under_way="create #r",
    ),
    Row("drift is fixed in place", cattle(2), "m1 m2d", "update m2 Drifted"),
    Row("drift of what does not run waits", cattle(2), "m1 m2+d", ""),
    Row("drift under repair is left", cattle(2), "m1 m2d", "", under_way="update m2"),
    Row("drift that could not be fixed waits", cattle(2), "m1 m2d", "", (N.BACKING_OFF,), "failed update m2 1 160"),
    Row("a roll begins with the surge (N35)", cattle(3), "m1~ m2~ m3~", "create Outdated"),
    Row("a roll waits for the surge", cattle(3), "m1~ m2~ m3~ m4+", ""),
    Row(
        "a roll goes on with the youngest, whose place is filled when it is gone (W42)",
        cattle(3),
        "m1~ m2~ m3~ m4",
        "drain m3 Outdated",
    ),
    Row("what is being removed takes room of the surge (W42)", cattle(2), "m1~ m2~ m3", "", under_way="drain m2"),
    Row("one that was removed makes room for the next", cattle(2), "m1~ m3", "create Outdated"),
    Row(
        "of a Swarm one is drained at a time, whatever may be unavailable (N15)",
        drained(3),
        "m1 m2 m3 m4 m5",
        "drain m5 Surplus",
    ),
    Row("of a Swarm none is drained beside another (N15)", drained(3), "m1 m2 m3 m4 m5", "", under_way="drain m5"),
    Row(
        "none is drained while another group has one away (N15)",
        drained(2, hold_drain="another is away"),
        "m1 m2 m3",
        "",
        (N.HELD,),
    ),
    Row(
        "what does not serve goes meanwhile", drained(2, hold_drain="another is away"), "m1 m2 m3!", "drain m3 Surplus"
    ),
    Row("a roll ends without another creation", cattle(3), "m1~ m2 m3 m4", "drain m1 Outdated"),
    Row(
        "the sick of the old go first and cost nothing (W43)",
        cattle(3),
        "m1~ m2~! m3~",
        "drain m2 Outdated, create Missing",
    ),
    Row(
        "of the sick old ones one at a time goes (N15)",
        cattle(3),
        "m1~! m2~! m3~",
        "drain m2 Outdated, create Missing",
    ),
    Row(
        "with a surge of 2 and 1 unavailable (W41, N = 5)",
        cattle(5, 2, 1),
        "m1~ m2~ m3~ m4~ m5~",
        "drain m5 Outdated, create Missing, create Outdated",
    ),
    Row("none is taken while one is missing anyway", cattle(3, 0, 1), "m1~ m2~ m3+", ""),
    Row("without a surge one goes first", cattle(2, 0, 1), "m1~ m2~", "drain m2 Outdated"),
    Row(
        "a spec changed in mid-roll makes the half-done old (W45)",
        cattle(3),
        "m1~ m2~ m3~ m4~+",
        "drain m4 Outdated",
    ),
    Row("a spec changed back takes the new one away", cattle(3), "m1 m2 m3 m4~", "drain m4 Outdated"),
    Row("a change that needs no new machine costs none (W39)", cattle(2), "m1^ m2", ""),
    Row("no roll while healths are unknown", cattle(2), "m1~. m2~.", "", (N.SOURCE_SILENT,), silent="health"),
    Row("no roll while a source is silent", cattle(2), "m1~ m2~?", "", (N.SOURCE_SILENT,), silent="box"),
    Row("no roll where nothing can be made", cattle(2, hold=HOLD), "m1~ m2~", "", (N.HELD,)),
    Row("one that stays sick is replaced (N27)", cattle(3), "m1 m2!! m3", "drain m2 Unhealthy, create Missing"),
    Row("one sick for a moment is left", cattle(3), "m1 m2! m3", ""),
    Row("one that never got well is replaced", cattle(3), "m1 m2+!! m3", "drain m2 Unhealthy, create Missing"),
    Row(
        "too many sick: the fault lies elsewhere (N28)",
        cattle(5),
        "m1!! m2!! m3 m4 m5",
        "",
        (N.REMEDIATION_RESTRICTED,),
    ),
    Row(
        "a third may be sick, and goes one at a time (N29)",
        cattle(6),
        "m1!! m2!! m3 m4 m5 m6",
        "drain m1 Unhealthy, create Missing",
    ),
    Row(
        "a second one waits for the first (N29)",
        cattle(6),
        "m1!! m2!! m3 m4 m5 m6",
        "create Missing",
        under_way="drain m2",
    ),
    Row("none is replaced while nobody knows healths", cattle(3), "m1 m2!! m3", "", silent="health"),
    Row("none is replaced where nothing can be made", cattle(3, hold=HOLD), "m1 m2!! m3", ""),
    Row("nothing is done where nothing is known", cattle(3), "", "", (N.SOURCE_SILENT,), silent="everything"),
    Row("unknown is not absent", cattle(3), "m1 m2? m3?", "", silent="box"),
    Row("what is missing besides the unknown is made", cattle(3), "m1 m2?", "create Missing", silent="box"),
    Row("nothing is made in a hold", cattle(3, hold=HOLD), "m1", "", (N.HELD,)),
    Row("refused creations wait", cattle(3), "m1", "", (N.BACKING_OFF,), "failed create any 1 101"),
    Row("after a refusal one is tried (W33)", cattle(3), "m1", "create Missing", under_way="failed create any 4 99"),
    Row(
        "a removed key is emptied, the gone included (W5)",
        cattle(3, removed=True),
        "m1 m2- m3x",
        "destroy m3 Removed, drain m1 Removed, destroy m2 Removed",
    ),
    Row(
        "what is being made for a removed key is let finish",
        cattle(3, removed=True),
        "m1+#r",
        "",
        under_way="create #r, create #s",
    ),
    Row("a removal waits for a hold", cattle(3, removed=True, hold_removal="workers"), "m1 m2", "", (N.HELD,)),
    Row("a refused removal waits", cattle(1), "m1 m2", "", (N.BACKING_OFF,), "failed drain m2 1 130"),
    Row("what is not ours is adopted before anything else", cattle(1), "m1 m2f", "adopt m2 Drifted"),
    Row(
        "an adoption that failed waits, and is no leave to remove",
        cattle(1),
        "m1 m2f!!",
        "",
        (N.BACKING_OFF,),
        "failed adopt m2 1 130",
    ),
]

PETS = [
    Row("each empty slot is filled", pets("abc"), "a=m1", "create b Missing, create c Missing"),
    Row("a slot under way is not filled again", pets("abc"), "a=m1", "create c Missing", under_way="create b #r"),
    Row("a slot stays taken by what is gone (N6)", pets("ab"), "a=m1 b=m2x", "destroy m2 Dead"),
    Row("a slot stays taken by what is leaving", pets("ab"), "a=m1 b=m2", "", under_way="drain m2"),
    Row("of duplicates the healthy one stays (W24)", pets("ab"), "a=m1! a=m2 b=m3", "drain m1 Surplus"),
    Row("of healthy duplicates the current one stays (W24)", pets("ab"), "a=m1~ a=m2 b=m3", "drain m1 Surplus"),
    Row("of equal duplicates the older one stays (W24)", pets("ab"), "a=m1 a=m2 b=m3", "drain m2 Surplus"),
    Row("a duplicate that nobody answers for is kept", pets("a"), "a=m1 a=m2?", "drain m1 Surplus", silent="box"),
    Row(
        "a slot no longer wanted goes, and its place is filled when it is gone",
        pets("abd"),
        "a=m1 b=m2 c=m3",
        "drain m3 Surplus",
    ),
    Row("two slots changed: one after the other", pets("cd"), "a=m1 b=m2", "drain m2 Surplus"),
    Row("then the first of the new ones is made", pets("cd"), "a=m1", "create c Missing"),
    Row("a slot no longer wanted stays while another is missing", pets("abd"), "a=m1 b=m2! c=m3 d=m4+", ""),
    Row("a group that shrinks loses the slot that was taken away", pets("ab"), "a=m1 b=m2 c=m3", "drain m3 Surplus"),
    Row("a roll without surge takes one and fills its slot later", pets("ab"), "a=m1~ b=m2~", "drain m2 Outdated"),
    Row("a roll waits until the slot is filled", pets("ab"), "a=m1~ b=m2+", ""),
    Row("a slot that was emptied is filled with the new spec", pets("ab"), "a=m1~", "create b Missing"),
    Row(
        "the machine that the controller runs on is left to another one",
        pets("ab", own="a"),
        "a=m1~ b=m2",
        "",
        (N.HELD,),
    ),
    Row("nor does it go with a logical ID that is gone", pets("ab", own="c"), "a=m1 b=m2 c=m3", "", (N.HELD,)),
    Row("it goes with its group", replace(pets("", own="a"), removed=True), "a=m1", "drain m1 Removed"),
    Row("it is replaced like any other once it does not run", pets("ab", own="a"), "a=m1% b=m2", "destroy m1 Dead"),
    Row(
        "refused slots wait, others do not",
        pets("ab"),
        "",
        "create b Missing",
        (N.BACKING_OFF,),
        "failed create a 2 140",
    ),
    Row(
        "hopeless starts of a pet end, and the slot is filled when it is empty",
        pets("ab"),
        "a=m1 b=m2-",
        "destroy m2 Dead",
        under_way="failed start m2 3 90",
    ),
]
