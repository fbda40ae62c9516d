"""The backup policies that a rollback keeps."""

from dataclasses import replace

import pytest

from skep.model.backup_policy import BackupPolicy, Keep
from skep.model.spec import Mount, WorkloadSpec
from skep.model.stack import ServiceOptions, StackService
from skep.planner.volume_backups.rollbacks import kept_policy_notes, with_newest_policies
from skep.specs.stack_service import workload_of

FEW, MANY = BackupPolicy("offsite", keep=Keep(last=1)), BackupPolicy("offsite", keep=Keep(last=30))
ELSEWHERE = replace(FEW, to="nearby")


def db(**policies: BackupPolicy | None) -> WorkloadSpec:
    mounts = (Mount("volume", f"/{volume}", volume, backup=policy) for volume, policy in policies.items())
    return WorkloadSpec(name="db", image="db:1", count=1, mounts=tuple(mounts))


ROLLBACKS = {
    "an added policy stays": (db(data=None), [[db(data=FEW)]], db(data=FEW)),
    "a smaller keep does not return": (db(data=FEW), [[db(data=MANY)]], db(data=MANY)),
    "a new repository stays": (db(data=FEW), [[db(data=ELSEWHERE)]], db(data=ELSEWHERE)),
    "a dropped policy returns as it was last": (db(data=FEW), [[db(data=None)], [db(data=MANY)]], db(data=MANY)),
    "a policy that neither side has stays away": (db(data=None), [[db(data=None)], [db(data=MANY)]], db(data=None)),
    "an added volume goes": (db(), [[db(data=FEW)]], db()),
    "a returning volume gets its last policy": (
        db(data=FEW, log=FEW),
        [[db(log=None)], [db(data=MANY, log=MANY)], [db(data=FEW, log=FEW)]],
        db(data=MANY, log=MANY),
    ),
    "a volume of no revision keeps its own": (db(data=FEW), [[db()]], db(data=FEW)),
    "the first policy decides": (db(data=None), [[db(data=None), db(data=MANY), db(data=FEW)]], db(data=MANY)),
}


@pytest.mark.parametrize(("target", "revisions", "expected"), ROLLBACKS.values(), ids=ROLLBACKS)
def test_each_volume_gets_its_newest_policy(target, revisions, expected) -> None:
    assert with_newest_policies([target], revisions) == [expected]


def test_a_volume_with_a_policy_does_not_become_disposable_again() -> None:
    def service(**options) -> WorkloadSpec:
        mounts = [{"Type": "volume", "Source": volume, "Target": f"/{volume}"} for volume in ("cache", "data")]
        body = {"Name": "shop_db", "TaskTemplate": {"ContainerSpec": {"Image": "db:1", "Mounts": mounts}}}
        return workload_of(StackService("db", body, options=ServiceOptions(**options)), "shop", "")

    [restored] = with_newest_policies([service(disposable=("cache", "data"))], [[db(cache=None, data=FEW)]])
    assert restored == service(disposable=("cache",), backups=(("data", FEW),))


def test_notes_name_the_policies_that_do_not_return() -> None:
    notes = kept_policy_notes([db(data=FEW, log=None, same=FEW)], [db(data=MANY, log=FEW, same=FEW, other=FEW)])
    assert [note.partition(",")[0] for note in notes] == [
        "volume data keeps its newest backup policy",
        "volume log keeps its newest backup policy",
    ]
