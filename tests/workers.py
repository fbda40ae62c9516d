"""Which tests share a worker: those that share what takes long to make."""

from pathlib import Path

from xdist.scheduler import LoadScopeScheduling

TESTS = Path(__file__).parent

ONE_WORLD = (
    "tests/e2e/machines/test_quickstart.py",
    "tests/e2e/operations/test_alerts.py",
    "tests/e2e/maintenance/test_doctor.py",
    "tests/e2e/releases/test_drift.py",
    "tests/e2e/api/test_front_door.py",
    "tests/e2e/machines/test_healing.py",
    "tests/e2e/operations/test_logs.py",
    "tests/e2e/machines/test_neighbours.py",
    "tests/e2e/releases/test_releases.py",
    "tests/e2e/runs/test_schedules.py",
    "tests/e2e/web/test_web.py",
    "tests/e2e/releases/test_rollout.py",
)
"""They use the quickstart's cluster, which is made once in each part. The rollouts come last, so none is undone."""

LONGEST_FIRST = (
    "tests/e2e/installation/test_managers.py",
    "tests/e2e/installation/test_recover_and_uninstall.py",
    *ONE_WORLD,
    "tests/e2e/stack_backups/test_batch_faults.py",
    "tests/e2e/stack_backups/test_frozen.py",
    "tests/e2e/stack_backups/test_databases.py",
    "tests/e2e/stack_backups/test_dumps.py",
    "tests/e2e/stack_backups/test_power_cut.py",
    "tests/e2e/stack_backups/test_durable_restores.py",
    "tests/e2e/stack_backups/test_recipes.py",
    "tests/e2e/stack_backups/test_stops_and_faults.py",
    "tests/e2e/stack_backups/test_before_release.py",
    "tests/e2e/stack_backups/test_guide.py",
    "tests/e2e/stack_backups/test_frozen_postgres.py",
    "tests/e2e/data/test_backups.py",
    "tests/e2e/data/test_backup_faults.py",
    "tests/e2e/data/test_older_state.py",
    "tests/e2e/data/test_damaged_repositories.py",
    "tests/e2e/operations/test_service_alerts.py",
    "tests/e2e/containers/test_state_manager_document.py",
    "tests/e2e/hosts/test_own_hosts.py",
    "tests/e2e/failover/test_lost_store.py",
    "tests/contract/test_workload.py",
    "tests/e2e/maintenance/test_maintenance.py",
    "tests/e2e/data/test_data_stays.py",
    "tests/e2e/infrakit/test_infrakit_document.py",
    "tests/e2e/containers/test_faults.py",
    "tests/plugins/test_instance_docker.py",
    "tests/e2e/packaging/test_image.py",
    "tests/e2e/stacks/test_stacks.py",
    "tests/e2e/plugins/test_vagrant.py",
    "tests/contract/test_engine.py",
    "tests/e2e/machines/test_clusters.py",
    "tests/e2e/recovery/test_crash.py",
    "tests/contract/test_instance_plugin.py",
    "tests/e2e/plugins/test_cloud.py",
    "tests/infrakit/programs/test_manager_swarm.py",
    "tests/e2e/operations/test_operations.py",
    "tests/e2e/recovery/test_lost_state.py",
    "tests/e2e/stacks/test_stacks_on_engine.py",
)
"""By the times in reports/PART/times.txt. A long group that starts late keeps the other workers waiting."""

IN_PARTS = frozenset(("tests/contract/test_workload.py", "tests/e2e/infrakit/test_infrakit_document.py"))
"""Long files whose functions share nothing but the engine."""


def group(test: str) -> str:
    """Of a test, by its ID: `path::function[parameters]`."""
    path, _, function = test.partition("::")
    if path in IN_PARTS:
        return f"{path}::{function.partition('[')[0]}"
    return "one world" if path in ONE_WORLD else path


def rank(test: str) -> int:
    """The place of the test's file in the order of the run."""
    name = test.partition("::")[0]
    return LONGEST_FIRST.index(name) if name in LONGEST_FIRST else len(LONGEST_FIRST)


class Groups(LoadScopeScheduling):
    """Gives whole groups to workers, in the order that the tests have.

    xdist's own loadgroup does not group with pytest 9.2 (pytest-xdist#1386), and does not say so.
    """

    def _split_scope(self, nodeid: str) -> str:
        return group(nodeid)
