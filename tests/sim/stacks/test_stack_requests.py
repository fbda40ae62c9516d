"""Admission and plans of stacks. `Project.deploy` checks each plan against the deploy that follows it."""

import asyncio
from dataclasses import replace
from functools import reduce
from typing import Any
from unittest.mock import patch

import pytest

from skep.controller.stacks.service_changes import ServiceChange
from skep.controller.stacks.survey import Surveyor
from skep.controller.state.stack_workloads import workloads_of
from skep.model.docker.images import with_tag
from skep.model.errors import ConflictError, InvalidError, NotFoundError, RefusedError
from skep.model.spec import Key, Kind, StackSpec
from skep.model.views.views import ApplyOptions, Caller, FieldView, StackTotalsView, UnmanagedStackView
from skep.specs.parse import SourceFile
from tests.sim.controller import group, texts, workload
from tests.sim.stack_files import SHOP, request
from tests.sim.stack_project import SECRET, Project, changes, simulated


async def refusal(p: Project, spec: StackSpec | None = None, **options: Any) -> list[str]:
    """The faults that plan and apply both report. Nothing may change."""
    files, before = request(spec or p.spec()), (dict(p.swarm.objects.all), await p.sim.store.list("spec/"))
    with pytest.raises(InvalidError) as planned:
        await p.core.dry_runs.plan(files, ApplyOptions(**options))
    with pytest.raises(InvalidError) as applied:
        await p.core.commands.apply(files, Caller("ann"), ApplyOptions(**options))
    assert planned.value.faults == applied.value.faults
    assert (p.swarm.objects.all, await p.sim.store.list("spec/")) == before
    return [str(replace(fault, file="")).partition(". ")[0] for fault in applied.value.faults]


# --- Admission


@simulated
async def test_all_faults_are_reported_at_once(p: Project) -> None:
    await p.sim.apply(workload("shop_db", 1), {**workload("proxy", 1), "Ports": ["80:80"]}, workload("shop_WEB", 1))
    p.swarm.objects.create("network", {"Name": "shop_default"})
    p.file["secrets"]["key"] = {"external": True}
    p.file["networks"] = {"front": {"external": True}, "back": {"driver": "bridge"}}
    p.web |= {"ports": ["80:80"], "networks": ["front", "back"]}
    assert await refusal(p) == [
        "services.db: workload shop_db already exists",
        "services.web: shop_web conflicts with shop_WEB, because a Swarm ignores case in names",
        "networks: external network front (used by web) does not exist",
        "secrets: external secret key (used by db) does not exist",
        "networks.default: network shop_default already exists outside this stack",
        "services.web.ports: port 80/tcp is also published by proxy",
        "networks.back: services on a Swarm cannot use a local bridge network",
    ]


@simulated
async def test_values_that_a_manager_rejects_are_explained(p: Project) -> None:
    small = {"memory": "1M", "cpus": "0.0001"}
    p.web["deploy"] = {"placement": {"constraints": ["a = b"]}, "resources": {"limits": small, "reservations": small}}
    assert [fault.removeprefix("services.web.deploy.") for fault in await refusal(p)] == [
        "resources.limits.memory: must be at least 6MiB: Docker cannot start a container with less",
        "placement.constraints: 'a = b' must have the form KEY == VALUE or KEY != VALUE",
        "resources.limits.cpus: must be at least 0.001 on a Swarm",
        "resources.reservations.cpus: must be at least 0.001 on a Swarm",
        "resources.reservations.memory: must be at least 4MiB on a Swarm",
    ]


@simulated
async def test_an_unknown_stack_suggests_adopt(p: Project) -> None:
    with pytest.raises(NotFoundError, match="deploy -c FILE shop --adopt"):
        await p.core.status.view(SHOP)


@simulated
async def test_running_services_need_adopt_and_do_not_restart(p: Project) -> None:
    p.web["ports"] = ["80:80"]
    await p.deploy_with_docker()
    assert await refusal(p) == ["these services already run, and this skep does not manage them: shop_db, shop_web"]
    assert await p.core.dry_runs.check(request(p.spec())) == ("stack/shop",)
    p.db["deploy"] = {"mode": "global"}
    assert await refusal(p, adopt=True) == ["services.db: shop_db runs in another mode"]
    del p.db["deploy"]
    assert await p.core.status.unmanaged() == (
        UnmanagedStackView("shop", "managers", 2, "managers/shop", "skep stack deploy -c FILE shop --adopt"),
    )
    assert (await p.deploy(adopt=True)).totals == StackTotalsView(adopted=2)
    assert await p.core.status.unmanaged() == ()


@simulated
async def test_only_one_of_two_concurrent_stacks_gets_a_name(p: Project) -> None:
    p.file = {"services": {"a_b": {"image": "web:1"}}}
    first = p.spec()
    p.name, p.file = "shop_a", {"services": {"b": {"image": "web:1"}}}
    both = await asyncio.gather(
        *(p.core.commands.apply(request(s), Caller("ann")) for s in (first, p.spec())), return_exceptions=True
    )
    assert [isinstance(one, InvalidError) for one in both] == [False, True]
    await p.settle()
    assert await refusal(p, adopt=True) == ["services.b: shop_a_b is a service of stack shop"]


@simulated
async def test_a_port_is_free_once_its_service_is_pruned(p: Project) -> None:
    p.web["ports"] = ["80:80"]
    await p.deploy()
    with pytest.raises(RefusedError, match="both publish port 80/tcp"):
        await p.sim.apply({**workload("proxy", 1), "Ports": ["80:80"]})
    p.file["services"]["www"] = p.file["services"].pop("web")
    assert await refusal(p) == ["services.www.ports: port 80/tcp is also published by shop_web"]
    assert changes(await p.deploy(prune=True)) == {"shop_www": "created", "shop_web": "removed"}


@simulated
async def test_services_cannot_wait_for_each_others_ports(p: Project) -> None:
    p.web["ports"], p.db["ports"] = ["80:80"], ["81:80"]
    await p.deploy()
    fault = "services.db.ports: the services would wait for each other: db needs port 80/tcp from web, and web "
    p.web["ports"], p.db["ports"] = ["81:80"], ["80:80"]
    assert await refusal(p) == [fault + "needs port 81/tcp from db"]
    p.web |= {"ports": ["82:80"], "depends_on": ["db"]}
    assert await refusal(p) == [fault + "depends on db"]
    del p.web["depends_on"]
    await p.send()
    await p.settle()


@simulated
async def test_a_swarm_takes_shared_host_ports_and_engine_only_fields(p: Project) -> None:
    for service in (p.web, p.db):
        service |= {"ports": [{"target": 80, "published": 80, "mode": "host"}], "privileged": True}
    assert await p.core.dry_runs.check(request(p.spec())) == ("stack/shop",)


@simulated
async def test_a_rejected_object_undoes_the_others(p: Project) -> None:
    spec = p.spec()
    networks = (*spec.contents.networks, {**spec.contents.networks[0], "Name": "not a name"})
    with pytest.raises(RefusedError, match="invalid name"):
        await p.core.commands.apply(
            request(replace(spec, contents=replace(spec.contents, networks=networks))), Caller("ann")
        )
    assert (p.swarm.objects.all, await p.core.catalog.get(SHOP)) == ({}, None)


@simulated
async def test_a_request_without_content_must_name_a_known_version(p: Project) -> None:
    await p.deploy()
    stored = await p.core.status.spec(SHOP)
    assert [one.change for one in await p.core.commands.apply([SourceFile("spec", stored)], Caller("ann"))] == [
        "unchanged"
    ]
    with pytest.raises(InvalidError, match="neither in the request nor on the cluster"):
        await p.core.commands.apply([SourceFile("spec", stored.replace('"Digest":"', '"Digest":"0'))], Caller("ann"))


@simulated
async def test_a_stack_can_be_applied_with_its_cluster_but_cannot_move(p: Project) -> None:
    assert await refusal(p, p.spec(cluster="east")) == ["there is no cluster east; known: managers"]
    east = SourceFile("east", texts([group("east", {"LogicalIDs": ["10.9.0.50"]}, "manager")]))
    await p.core.commands.apply([*request(p.spec(cluster="east")), east], Caller("ann"))
    await p.settle()
    assert any(SECRET in swarm.objects.contents.values() for swarm in p.sim.world.swarms())
    assert await refusal(p, p.spec(cluster="managers")) == ["cannot move stack shop from cluster east to managers"]


@simulated
async def test_another_generation_creates_nothing(p: Project) -> None:
    with pytest.raises(ConflictError, match="generation 3 was expected"):
        await p.core.commands.apply(request(p.spec()), Caller("ann", if_generation=3))
    assert not p.sim.world.acts["create secret"]


@simulated
async def test_logins_come_only_from_accepted_deploys_of_this_stack(p: Project) -> None:
    db = workloads_of(p.spec(), "")[0]
    await p.core.commands.apply(request(p.spec()), Caller("ann"), ApplyOptions(logins={"shop": {"web:1": "accepted"}}))
    await refusal(p, p.spec(cluster="east"), logins={"shop": {"web:1": "refused"}})
    await p.core.commands.apply(request(p.spec()), Caller("ann"))
    assert p.core.client_logins.of(db) == "accepted"
    await p.core.commands.delete(SHOP, Caller("ann"))
    await p.core.commands.apply(request(p.spec()), Caller("bob"))
    assert p.core.client_logins.of(db) is None


@simulated
async def test_text_that_is_not_unicode_is_a_fault(p: Project) -> None:
    [file] = request(p.spec())
    for old, new in (('"web:1"', r'"\ud800"'), ('"Content"', r'"Digest":"\ud800","Content"')):
        with pytest.raises(InvalidError, match="unpaired surrogate"):
            await p.core.commands.apply([SourceFile(file.name, file.text.replace(old, new))], Caller("ann"))


# --- Plans


@simulated
async def test_a_plan_surveys_the_cluster_once(p: Project) -> None:
    with patch.object(Surveyor, "survey", autospec=True, side_effect=Surveyor.survey) as survey:
        await p.core.dry_runs.plan(request(p.spec()))
    assert survey.call_count == 1


@simulated
async def test_a_plan_names_the_constraints_that_no_node_meets(p: Project) -> None:
    async def note(*constraints: str, replicas: int = 1) -> str:
        p.web["deploy"] = {"replicas": replicas, "placement": {"constraints": constraints}}
        [plan] = await p.core.dry_runs.plan(request(p.spec()), ApplyOptions())
        assert plan.stack is not None
        return plan.stack.services[1].note

    worker, manager, label = "node.role == worker", "node.role == manager", "node.labels.disk == ssd"
    assert await note(worker, label) == f"warning: no available node meets {label}"
    assert await note(label, replicas=0) == await note("node.ip == 10.0.0.0/8") == await note(worker) == ""
    await p.deploy()
    assert await note(worker, manager) == f"warning: no available node meets {worker} and {manager}"


@simulated
async def test_a_repeated_deploy_is_unchanged_and_sends_nothing(p: Project) -> None:
    await p.deploy()
    acts = p.sim.world.acts.copy()
    for options in ({}, {"prune": True}, {"adopt": True}):
        assert (changes(await p.deploy(**options)), p.change) == ({}, "unchanged")
    assert (p.sim.world.acts, (await p.core.status.view(SHOP)).generation) == (acts, 1)


@simulated
async def test_fields_have_their_values_unless_they_may_be_secret(p: Project) -> None:
    await p.deploy()
    p.web |= {
        "image": "web:2",
        "environment": {"A": "hunter2"},
        "command": "serve --password=hunter2",
        "healthcheck": {"test": "check --password=hunter2"},
        "logging": {"driver": "splunk", "options": {"splunk-url": "hunter2"}},
    }
    plan = await p.deploy()
    assert FieldView("Image", "changed", "web:1", "web:2", file_key="image") in plan.services[1].fields
    assert FieldView("Env.A", "added", secret=True, file_key="environment.A") in plan.services[1].fields
    assert "hunter2" not in str(plan)
    assert plan.totals == StackTotalsView(configured=1, unchanged=1, restarted=1, restarts=3)


@simulated
async def test_fields_have_their_keys_in_the_stack_file(p: Project) -> None:
    await p.deploy()
    values = {
        **dict.fromkeys(("command", "entrypoint", "labels.myName", "deploy.labels.myName", "logging.driver"), "a"),
        **dict.fromkeys(("healthcheck.start_period", "stop_grace_period", "deploy.restart_policy.delay"), "7s"),
        "deploy.resources.limits.memory": "1G",
        "deploy.placement.max_replicas_per_node": 5,
        "volumes": ["/data"],
    }
    for key, value in values.items():
        *parents, name = key.split(".")
        reduce(lambda section, parent: section.setdefault(parent, {}), parents, p.web)[name] = value
    assert {one.file_key for one in (await p.send()).services[1].fields} == values.keys()


@simulated
async def test_only_the_affected_replicas_count_as_restarts(p: Project) -> None:
    await p.deploy()
    p.web["deploy"] |= {"replicas": 4, "labels": {"team": "a"}}
    assert (await p.deploy()).totals.restarts == 0
    p.web["deploy"]["placement"] = {"constraints": ["node.role == worker"]}
    assert (await p.send()).totals.restarts == 2  # unlike a real Swarm, the simulated one then replaces all tasks
    await p.settle()
    p.web["deploy"] = {"mode": "global"}
    assert (await p.deploy()).totals.restarts == 4


@pytest.mark.slow
@simulated
async def test_replicas_that_a_failed_rollout_spared_do_not_restart(p: Project) -> None:
    await p.deploy()
    p.sim.world.mark_bad("web:2")
    p.web["image"] = "web:2"
    await p.send()
    await p.sim.clock.sleep(120)
    assert {one.image for one in (await p.core.status.view(Key(Kind.WORKLOAD, "shop_web"))).members} == {
        "web:1",
        "web:2",
    }
    p.web["image"] = "web:1"
    assert 0 < (await p.deploy()).totals.restarts < 3


@simulated
async def test_the_plan_compares_with_the_live_service(p: Project) -> None:
    await p.deploy()
    await p.core.commands.scale(Key(Kind.WORKLOAD, "shop_web"), 1, Caller("ann"))
    await p.settle()
    assert (await p.deploy()).services[1].fields == (
        FieldView("Replicas", "changed", "1", "3", file_key="deploy.replicas"),
    )
    assert p.change == "configured"


@simulated
async def test_a_moved_tag_restarts_a_service_unless_it_is_being_adopted(p: Project) -> None:
    await p.deploy_with_docker()
    p.sim.world.registry["web:1"] = f"sha256:{'1' * 64}"
    assert (await p.deploy(adopt=True)).totals.restarts == 0
    assert [(one.restarts, one.note) for one in (await p.deploy()).services] == [
        (1, "the tag points to a new image"),
        (3, "the tag points to a new image"),
    ]


@simulated
async def test_a_plan_shows_a_new_dependency(p: Project) -> None:
    await p.deploy()
    p.web["depends_on"] = ["db"]
    [plan] = await p.core.dry_runs.plan(request(p.spec()))
    assert [one.field for one in plan.fields] == ["web.DependsOn.db.Condition", "web.DependsOn.db.Required"]


# --- Changes without the files


@simulated
async def test_a_change_of_services_reports_all_faults_and_keeps_a_registry_port(p: Project) -> None:
    p.db |= {"deploy": {"mode": "global"}}
    await p.deploy()
    wrong = [ServiceChange("wbe", "2"), ServiceChange("web", "a b"), ServiceChange("db", count=2)]
    with pytest.raises(InvalidError) as refused:
        await p.core.service_changes.file("shop", wrong)
    assert [fault.path for fault in refused.value.faults] == ["services.wbe", "services.web.tag", "services.db.count"]
    assert with_tag(f"host:5000/team/web:1@sha256:{'a' * 64}", "2") == "host:5000/team/web:2"
    assert with_tag("host:5000/web", "2") == "host:5000/web:2"


@simulated
async def test_encrypting_a_value_restarts_nothing_and_hides_it_from_plans(p: Project) -> None:
    p.web |= {"command": "serve -x Tr0ub4dor", "labels": {"a": "Tr0ub4dor"}}
    p.file["services"]["migrate"] = {"image": "web:1", "command": "up Tr0ub4dor", "restart": "no"}
    await p.deploy()
    tasks = {task.id for task in p.swarm.services.tasks()}
    p.encrypted.values.add(("V", "Tr0ub4dor"))
    assert changes(await p.deploy()) == {}
    assert {task.id for task in p.swarm.services.tasks()} == tasks
    p.encrypted.values.clear()
    p.web |= {"command": "serve", "labels": {}}
    del p.file["services"]["migrate"]
    plan = await p.send()
    assert changes(plan)["shop_web"] == "configured" and "Tr0ub4dor" not in repr(plan)
