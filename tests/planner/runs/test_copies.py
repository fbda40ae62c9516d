"""The job that is copied from a workload's container."""

from skep.model.runs.runs import JOB_LABEL, RUN_LABEL, Run, RunState, StoredRun
from skep.model.spec import HealthCheck, NetworkAttachment, Port, WorkloadSpec
from skep.planner.render.container_spec import render
from skep.planner.runs.copies import container_job


def test_a_container_loses_all_that_brings_it_traffic_or_an_owner() -> None:
    spec = WorkloadSpec(
        "web",
        "web:1",
        2,
        args=("serve",),
        env=(("DB", "db"),),
        labels=(("Traefik.enable", "true"), ("caddy_0", "example.org"), ("team", "sales")),
        ports=(Port(80, 80),),
        networks=("back",),
        attachments=(NetworkAttachment("back", ("www",)),),
        health_check=HealthCheck(("CMD", "true")),
        hostname="www",
        stdin=True,
        tty=True,
    )
    stored = StoredRun(Run("web-1", "web", RunState.STARTING), command=("app", "migrate"))
    assert container_job(render(spec, spec.image, "skep"), spec, stored, "skep") == {
        "Image": "web:1",
        "Cmd": ["app", "migrate"],
        "Env": ["DB=db"],
        "Labels": {"team": "sales", RUN_LABEL: "web-1", "skep.controller": "skep"},
        "Healthcheck": {"Test": ["NONE"]},
        "HostConfig": {"RestartPolicy": {"Name": "no"}, "NetworkMode": "back"},
        "NetworkingConfig": {"EndpointsConfig": {"back": {}}},
    }


def test_a_run_of_the_own_command_names_its_workload_for_the_keeper_of_logs() -> None:
    spec = WorkloadSpec("web", "web:1", 1)
    job = container_job(
        render(spec, spec.image, "skep"), spec, StoredRun(Run("web-1", "web", RunState.STARTING)), "skep"
    )
    assert job["Labels"] == {RUN_LABEL: "web-1", JOB_LABEL: "web", "skep.controller": "skep"}
