"""Deploys the album twice on the same hosts: with `skep add` and `skep install`, and with `docker stack deploy`."""

import json
import os
import shlex
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from ruamel.yaml import YAML
from tests.e2e.laptop import Laptop
from tests.e2e.site.django_project import STACK, DjangoProject
from tests.e2e.site.internet import S3_KEY, S3_URL, S3_USER
from tests.engines.git import commit

from bench.album.sides import Script, Skep
from bench.lab import run, until
from bench.rest import await_rest
from skep.model.domains import PROXY_NETWORK
from skep.model.routers import implied_labels
from skep.model.stack import ServiceOptions

ALBUM_VARIABLES = {"SECRET_KEY": "hand", "SITE_URL": f"https://{Script.domain}", "DB_PASSWORD": "hand"}
RESTIC_VARIABLES = {
    "RESTIC_REPOSITORY": f"s3:{S3_URL}/{Script.stack}",
    "RESTIC_PASSWORD": "hand",
    "AWS_ACCESS_KEY_ID": S3_USER,
    "AWS_SECRET_ACCESS_KEY": S3_KEY,
}
COMPILE = "RUN python3 -m compileall -q -j0 /usr/lib/python3*"
"""pip leaves bytecode, but the base image has none. Without it, each start of Django takes seconds longer."""
WORKER = """\
  worker:
    <<: *app
    restart: unless-stopped
    command: python3 -m album.worker
    volumes: [./media:/app/media]
    depends_on:
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_started}
"""


def use_checkout(laptop: Laptop, checkout: Path) -> None:
    """Let the laptop run the skep in a checkout's `.venv`, compiled as after `pip install`."""
    programs = checkout.resolve() / ".venv" / "bin"
    run(programs / "python", "-m", "compileall", "-q", checkout / "src")
    find_wheels = "from tests.installation.builds import wheels; print(wheels())"
    wheels = run("env", "-C", checkout, "PYTHONPATH=", programs / "python", "-c", find_wheels).strip()
    laptop.variables |= {"PATH": f"{programs}{os.pathsep}{os.environ['PATH']}", "PYTHONPATH": "", "SKEP_WHEELS": wheels}


def extend_project(project: DjangoProject) -> None:
    """Give the project a worker, and compiled libraries."""
    dockerfile = project.source / "Dockerfile"
    dockerfile.write_text(dockerfile.read_text().replace("WORKDIR", f"{COMPILE}\nWORKDIR"))
    own_file = project.source / "compose.yaml"
    own_file.write_text(own_file.read_text().replace("\n  migrate:\n", f"\n{WORKER}  migrate:\n"))
    commit(project.source, "Add a worker")


def install_with_skep(project: DjangoProject) -> None:
    """The new `web` starts before the old one stops."""
    project.move_in()
    file = project.laptop.folder / "stacks" / STACK / "compose.yaml"
    stack = YAML().load(file)
    stack["services"]["web"]["deploy"].setdefault("update_config", {})["order"] = "start-first"
    YAML().dump(stack, file)
    project.laptop.install()


def script_stack(script: Script) -> dict[str, Any]:
    """The project's services for one host, with a router, and with a health check every 2 s during a start."""
    services = YAML(typ="safe").load(script.project.source / "compose.yaml")["services"]
    del services["migrate"]
    placement = {"constraints": [f"node.hostname == {script.host.name}"]}
    for service in services.values():
        for key in ("build", "depends_on", "ports", "restart"):
            service.pop(key, None)
        service["deploy"] = {"endpoint_mode": "dnsrr", "placement": placement}
    for name in ("web", "worker"):
        services[name] |= {"image": script.image, "environment": ALBUM_VARIABLES, "volumes": ["media:/app/media"]}
    for name in ("web", "db"):
        services[name]["healthcheck"] |= {"start_period": "5m", "start_interval": "2s"}
    labels = implied_labels(f"{script.stack}_web", ServiceOptions(domains=(script.domain,), port=8000))
    services["web"]["deploy"] |= {"labels": labels, "update_config": {"order": "start-first"}}
    services["web"]["networks"] = ["default", PROXY_NETWORK]
    networks = {"default": {"attachable": True}, PROXY_NETWORK: {"external": True}}
    return {"services": services, "volumes": {"db": {}, "media": {}, "redis": {}}, "networks": networks}


def install_with_script(script: Script) -> None:
    """Put the script on its host, and start its stack behind skep's proxies."""
    laptop, outside = script.project.laptop, script.project.outside
    files = {
        "by_hand.sh": Path(__file__).with_name("by_hand.sh").read_text(),
        "album.env": _env_file(ALBUM_VARIABLES),
        "restic.env": _env_file(RESTIC_VARIABLES),
    }
    for name, text in files.items():
        script.host.run(f"printf %s {shlex.quote(text)} >/root/{name}")
    outside.point(script.domain, laptop.hosts[0].address)
    _run_line(laptop, script.build_command())
    deploy = f"{script.docker} stack deploy --detach --resolve-image=never --compose-file=- {script.stack}"
    _run_line(laptop, deploy, text=json.dumps(script_stack(script)), **ALBUM_VARIABLES)
    healthy_db = ("ps", "--quiet", f"--filter=name={script.stack}_db", "--filter=health=healthy")
    _run_line(laptop, script.steps_command("init"))
    until(lambda: bool(script.host.docker(*healthy_db)), "the database starts")
    until(lambda: laptop.call("sh", "-c", script.steps_command("migrate")).returncode == 0, "the first migration")
    until(lambda: outside.ask(script.domain, "GET", "/")[0] == 200, f"{script.domain} answers")


def fill_and_back_up(project: DjangoProject) -> None:
    """Give both copies their data and a first backup, and let skep's first drill end."""
    laptop = project.laptop
    sides = (Skep(project), Script(project))
    with ThreadPoolExecutor() as threads:
        list(threads.map(lambda side: side.data.fill(), sides))
        await_rest(laptop)
        list(threads.map(lambda side: _run_line(laptop, side.backup_command()), sides))
    until(lambda: laptop.call("skep", "stack", "wait", STACK, "drill").returncode == 0, "the first drill passes")


def set_up(project: DjangoProject) -> None:
    """Bring both copies from hosts without skep to the state in which they are measured."""
    extend_project(project)
    install_with_skep(project)
    install_with_script(Script(project))
    fill_and_back_up(project)


def _env_file(variables: dict[str, str]) -> str:
    return "".join(f"{name}={value}\n" for name, value in variables.items())


def _run_line(laptop: Laptop, line: str, **options: str) -> None:
    laptop.call("sh", "-c", line, **options).check_returncode()
