"""The work of a deploy grows with the number of its services, and not with its square."""

from unittest.mock import patch

import pytest
from bench.deploys import deploy_cpu_s

from skep.controller.loop.reconciler import Reconciler
from skep.controller.stacks.reconciler import StackReconciler
from tests.sim.loop import InlineThreads, run


def reconciles(services: int) -> tuple[float, float]:
    """Those of the stack, each of which reads all services, and those of one service."""
    with (
        patch.object(StackReconciler, "reconcile", autospec=True, side_effect=StackReconciler.reconcile) as stacks,
        patch.object(Reconciler, "reconcile", autospec=True, side_effect=Reconciler.reconcile) as workloads,
    ):
        run(lambda: deploy_cpu_s(services), 3600, InlineThreads)
    return stacks.call_count, workloads.call_count / services


@pytest.mark.slow
def test_no_object_is_reconciled_more_often_in_a_larger_deploy() -> None:
    for few, many in zip(reconciles(100), reconciles(200), strict=True):
        assert many < 1.2 * few
