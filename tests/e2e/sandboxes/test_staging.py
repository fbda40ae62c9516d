"""Staging and previews of a Django application with a mail worker and a `release` command, on two hosts."""

import base64
import json
import re
import shutil
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from threading import Event, Thread

import pytest
from ruamel.yaml import YAML

from tests.e2e.guides import ROOT, snippet
from tests.e2e.laptop import Laptop
from tests.e2e.sandboxes.outside import MailServer, inventory, mail_server, reaches, sql, surroundings
from tests.e2e.site.django_project import STACK, DjangoProject, django_project
from tests.e2e.site.installation import DOMAIN
from tests.e2e.site.internet import SECRET_PREFIX
from tests.e2e.waiting import eventually, phase
from tests.git import commit, git

pytestmark = [pytest.mark.docker, pytest.mark.alone, pytest.mark.slow]

PREVIEWS = {"album-pr-12": 1200, "album-pr-13": 1300}
"""The release number in the code of each preview."""

LIVE_VALUES = (f"{SECRET_PREFIX}database", f"{SECRET_PREFIX}payments")


def domain_of(sandbox: str) -> str:
    return f"{sandbox}.dev.example.test"


def visit(project: DjangoProject, sandbox: str) -> dict:
    """The state of a sandbox's application, as a visitor with the password sees it."""
    variables = project.laptop.call("skep", "secret", "get", "staging@env").stdout
    [password] = re.findall(r"^SANDBOX_PASSWORD=(.*)", variables, re.M)
    login = base64.b64encode(f"guest:{password}".encode()).decode()
    status, text = project.outside.ask(domain_of(sandbox), "GET", "/", Authorization=f"Basic {login}")
    assert status == 200, text
    assert project.outside.ask(domain_of(sandbox), "GET", "/")[0] == 401
    return json.loads(text)


@contextmanager
def watching(project: DjangoProject) -> Iterator[list[tuple[int, str]]]:
    """Ask production for its release ten times a second. Gives each response."""
    responses: list[tuple[int, str]] = []
    is_over = Event()

    def ask() -> None:
        while not is_over.wait(0.1):
            responses.append(project.outside.ask(DOMAIN, "GET", "/release", limit_s=60))

    visitor = Thread(target=ask)
    visitor.start()
    try:
        yield responses
    finally:
        is_over.set()
        visitor.join()


def install_production(project: DjangoProject, *flags: str) -> None:
    """The project gets a mail worker and a key for payments, and migrates by `release`. `skep add` gets the flags."""
    laptop = project.laptop
    file = project.source / "compose.yaml"
    compose = YAML().load(file)
    services = compose["services"]
    compose["x-app"]["environment"]["PAYMENT_KEY"] = "${PAYMENT_KEY}"
    services["mailer"] = services.pop("migrate")
    services["mailer"].update(command="python3 -m album.mailer", restart="unless-stopped")
    services["web"]["depends_on"] = {"db": {"condition": "service_healthy"}}
    YAML().dump(compose, file)
    with (project.source / ".env").open("a") as dotenv:
        dotenv.write(f"PAYMENT_KEY={SECRET_PREFIX}payments\n")
    commit(project.source, "Send mails")
    project.move_in(*flags)
    file = laptop.folder / "stacks" / STACK / "compose.yaml"
    stack = YAML().load(file)
    stack["services"]["web"]["x-skep"]["release"] = "python3 manage.py migrate"
    YAML().dump(stack, file)
    laptop.install()
    for name in (DOMAIN, *map(domain_of, ("staging", *PREVIEWS))):
        project.outside.point(name, laptop.hosts[0].address)
    project.upload("cat", "A cat")


def add_staging(project: DjangoProject) -> None:
    laptop = project.laptop
    added = laptop.skep("add", "staging", "--sandbox-of", STACK, "--domain", domain_of("staging"), exits=1)
    assert "cannot be deployed yet" in added
    assert "lacks DB_PASSWORD, PAYMENT_KEY, SECRET_KEY" in laptop.skep("deploy", "staging", "--yes", exits=1)
    assert "No changes" in laptop.skep("deploy", "--yes")
    laptop.skep("env", "set", "staging", "PAYMENT_KEY=test", "DB_PASSWORD=only-for-staging")
    file = laptop.folder / "stacks/staging/compose.yaml"
    file.write_text(file.read_text().replace("inherit: [", "inherit: [SECRET_KEY, "))
    commit(laptop.folder)
    assert f"{domain_of('staging')} answers" in laptop.report("deploy", "staging", "--yes")
    assert git(laptop.folder, "status", "--porcelain") == ""
    assert visit(project, "staging")["photos"] == {}


def fill_staging(project: DjangoProject, mail: MailServer) -> None:
    laptop = project.laptop
    sql(laptop, STACK, f"create table outbox (id serial, server text); insert into outbox values (1, '{mail.address}')")
    laptop.skep("stack", "backup", STACK, "--wait")
    laptop.skep("stack", "restore", "staging", "--stack", STACK, "--yes", "--wait")
    mail.is_open = True
    eventually(lambda: sql(laptop, STACK, "select count(*) from outbox"), "0")
    eventually(lambda: "unreachable" in laptop.skep("logs", "staging", "mailer", "--tail", "1"), True)
    assert visit(project, "staging")["photos"] == {"cat": "A cat"}
    assert sql(laptop, "staging", "select count(*) from outbox") == "1"
    assert mail.mails == [f"https://{DOMAIN}"]


def check_staging_is_closed(project: DjangoProject) -> None:
    laptop = project.laptop
    targets = surroundings(laptop, STACK)
    assert [reaches(laptop, STACK, *target) for target in targets] == [True] * len(targets)
    for service in ("web", "mailer"):
        assert [reaches(laptop, "staging", *target, service) for target in targets] == [False] * len(targets)
    manager = laptop.hosts[0]
    services = manager.docker("service", "ls", "-q", "--filter=label=skep.sandbox=staging").split()
    specs = manager.docker("service", "inspect", *services)
    images = sorted({spec["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] for spec in json.loads(specs)})
    builds = " ".join(image for image in images if "/staging/" in image)
    assert f"{SECRET_PREFIX}signing" in specs
    assert not [value for value in LIVE_VALUES if value in specs]
    assert builds
    assert manager.call(f"docker save {builds} | grep -ac {SECRET_PREFIX}").stdout.strip() == "0"


def open_staging(project: DjangoProject, mail: MailServer) -> None:
    """With a way out, and only after consent, the queued mail does leave. So the closed network has held it."""
    laptop = project.laptop
    file = laptop.folder / "stacks/staging/compose.yaml"
    closed = file.read_text()
    file.write_text(closed.replace("services:\n", "services:\n  mailer: {x-skep: {outside: true}}\n"))
    assert "--accept-loss staging_mailer" in laptop.skep("deploy", "staging", "--yes", "--no-build", exits=1)
    assert len(mail.mails) == 1
    laptop.skep("deploy", "staging", "--yes", "--no-build", "--accept-loss", "staging_mailer")
    eventually(lambda: mail.mails[1:], [f"https://{domain_of('staging')}"])
    assert "real people" in laptop.skep("stack", "restore", "staging", "--stack", STACK, "--dry-run")
    file.write_text(closed)
    laptop.skep("deploy", "staging", "--yes", "--no-build", "--prune")


def clone(project: DjangoProject, preview: str) -> Laptop:
    """A CI job's checkouts of a pull request, and of the installation beside it."""
    laptop = project.laptop
    job = laptop.network.home / preview
    job.mkdir()
    git(job, "clone", "--quiet", str(project.source))
    git(job, "clone", "--quiet", str(laptop.folder))
    (job / STACK / "album/release").write_text(f"{PREVIEWS[preview]}\n")
    commit(job / STACK, "Try something")
    return replace(laptop, folder_name=f"{preview}/{laptop.folder_name}")


def run_step(laptop: Laptop, name: str, preview: str) -> None:
    """Run a step of the guide's workflow."""
    workflow = YAML().load(snippet("With GitHub Actions", "yaml", (ROOT / "docs/ci.md").read_text()))
    [script] = (step["run"] for step in workflow["jobs"]["staging"]["steps"] if step.get("name") == name)
    assert laptop.call("bash", "-ec", script.replace("shop", STACK), PREVIEW=preview).returncode == 0


def deploy_previews_beside_a_release(project: DjangoProject) -> None:
    laptop = project.laptop
    jobs = {preview: clone(project, preview) for preview in PREVIEWS}
    project.commit_release(migrates=True)
    with watching(project) as responses, ThreadPoolExecutor() as threads:
        deploys = {
            name: threads.submit(job.report, "deploy", "staging", "--as", name, "--yes") for name, job in jobs.items()
        }
        assert "waiting for the lock" not in laptop.skep("deploy", STACK, "--yes").lower()
        for name, deploy in deploys.items():
            assert domain_of(name) in deploy.result()
    print(f"Production has answered {len(responses)} requests")
    assert set(responses) == {(200, str(project.release - 1)), (200, str(project.release))}
    for name, job in jobs.items():
        assert git(job.folder, "status", "--porcelain") == ""
        state = visit(project, name)
        assert (state["release"], state["photos"]) == (PREVIEWS[name], {})
    assert visit(project, "staging")["release"] == project.release - 1
    laptop.skep("stack", "restore", "album-pr-13", "--stack", STACK, "--yes", "--wait")
    assert visit(project, "album-pr-13")["photos"] == {"cat": "A cat"}
    assert "No changes" in laptop.install()
    assert project.state()["release"] == project.release


def check_refusals(project: DjangoProject) -> None:
    laptop = project.laptop
    manager, worker = laptop.hosts
    worker.docker("volume", "create", "stray_db")
    image = manager.docker("service", "inspect", "-f", "{{.Spec.TaskTemplate.ContainerSpec.Image}}", f"{STACK}_redis")
    label = "--label=com.docker.stack.namespace=foreign"
    manager.docker("service", "create", "-d", "--name=foreign_cache", label, "--replicas=0", image.strip())
    laptop.skep("stack", "restore", STACK, "db", "--as", "rescue", "--wait")
    before = inventory(laptop)
    for name in (STACK, "staging", "proxy", "stray", "foreign", "rescue"):
        assert "another name" in laptop.skep("deploy", "staging", "--as", name, "--yes", "--adopt", exits=1)
    for name in ("staging", "stray", "foreign", "album-pr-12"):
        assert "another name" in laptop.skep("stack", "restore", STACK, "db", "--as", name, exits=1)
    assert "one sandbox" in laptop.skep("deploy", STACK, "--as", "other", "--yes", exits=1)
    assert inventory(laptop) == before
    laptop.skep("stack", "rm", "rescue", "--accept-loss", "rescue", "--wait")
    manager.docker("service", "rm", "foreign_cache")
    worker.docker("volume", "rm", "stray_db")


def break_a_preview(project: DjangoProject) -> None:
    laptop = project.laptop
    laptop.skep("exec", "album-pr-12", "db", "--", "sh", "-c", "rm $PGDATA/global/pg_control; kill -QUIT 1", exits=None)
    eventually(lambda: bool(re.search(r"^album-pr-12 .*keeps exiting", laptop.skep("status"), re.M)), True, poll_s=5)
    assert "dev.example.test" not in laptop.skep("status").partition("SANDBOX")[0]
    assert "album-pr" not in laptop.skep("deploy", "--yes")
    assert "album-pr" not in str(json.loads(laptop.call("skep", "status", "-o", "json").stdout)["problems"])


def rebuild(project: DjangoProject) -> None:
    """The last build before the loss of all hosts is a preview's."""
    laptop = project.laptop
    job = replace(laptop, folder_name=f"album-pr-13/{laptop.folder_name}")
    laptop.skep("stack", "backup", STACK, "--wait")
    job.skep("deploy", "staging", "--as", "album-pr-13", "--yes")
    laptop.wipe_hosts()
    shutil.rmtree(project.source)
    laptop.install("--restore")
    eventually(lambda: project.outside.ask(DOMAIN, "GET", "/release"), (200, str(project.release)))
    assert project.state()["photos"] == {"cat": "A cat"}
    assert [row.split()[0] for row in laptop.skep("stack", "ls").splitlines()[1:]] == [STACK, "proxy"]


@pytest.mark.timeout(3000)
def test_staging_and_previews_stay_apart_from_production(laptop: Laptop) -> None:
    with django_project(laptop, host_count=2) as project, mail_server(laptop) as mail, laptop.explaining_failures():
        install_production(project)
        with phase("staging: its first deploy"):
            add_staging(project)
        with phase("staging: production's data"):
            fill_staging(project, mail)
        with phase("staging: it is closed"):
            check_staging_is_closed(project)
        with phase("staging: a way out"):
            open_staging(project, mail)
        before = inventory(laptop)
        with phase("previews: two beside a release"):
            deploy_previews_beside_a_release(project)
        with phase("previews: taken names"):
            check_refusals(project)
        with phase("previews: a broken one"):
            break_a_preview(project)
        with phase("previews: their removal"):
            for name in (*PREVIEWS, "never-deployed"):
                run_step(laptop, "Remove the preview", name)
            eventually(lambda: inventory(laptop), before)
        with phase("previews: a rebuild"):
            rebuild(project)
