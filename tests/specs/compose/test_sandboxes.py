"""A sandbox's file over its original's: what it drops and refuses, and which encrypted values arrive."""

import json
import posixpath
import random
import re
from collections.abc import Mapping
from typing import Any

import pytest

from skep.model.defaults import NEW_DEFAULTS
from skep.model.domains.passwords import password_digest
from skep.model.errors import InvalidError
from skep.model.sandboxes import SANDBOX_LABEL, SANDBOXES_NETWORK, Sandbox
from skep.specs.compose.folder import FolderFiles, FolderStack, read_folder, read_sandbox, sandboxes_in
from skep.specs.compose.host import Host, StackFolder
from skep.specs.compose.reader import create_requests, read_stack
from skep.specs.compose.sandbox_values import WithheldError
from skep.specs.stack import request_text
from tests.specs.compose.reading import errors

SHOP = "stacks/shop/compose.yaml"
STAGING = "stacks/staging/compose.yaml"
SHOP_ENV = "secrets/shop@env.age"
STAGING_ENV = "secrets/staging@env.age"
PASSWORD = "long-enough-for-a-login"
OWN_DOMAIN = "x-skep: {domain: '${COMPOSE_PROJECT_NAME}.dev.test'}"
CRON_LABELS = "labels: {swarm.cronjob.enable: 'true', swarm.cronjob.schedule: '0 3 * * *'}"
ROUTED = "x-skep: {domain: shop.test, port: 80}"

Contents = Mapping[str, str | bytes]


def folder_of(contents: Contents) -> FolderFiles:
    """A folder in memory, whose secrets are given in plain."""

    def entries(place: str) -> set[str]:
        if place in contents:
            raise NotADirectoryError
        start = "" if place in ("", ".") else f"{place}/"
        if names := {path.removeprefix(start).partition("/")[0] for path in contents if path.startswith(start)}:
            return names
        raise FileNotFoundError

    def plain(path: str) -> bytes:
        if (content := contents.get(path)) is None:
            entries(path)
            raise IsADirectoryError
        return content.encode() if isinstance(content, str) else content

    def read(path: str) -> bytes:
        content = plain(path)
        return b"age-encryption.org/v1\n" if path.endswith(".age") else content

    return FolderFiles(read, entries, lambda path: plain(path) if path.endswith(".age") else None, repr, NEW_DEFAULTS)


class Site:
    """A folder with `shop` and `staging`. With `included`, shop's file is a copy, as after `skep add`."""

    def __init__(self, layout: str) -> None:
        self.layout = layout
        self.files: dict[str, str | bytes] = {}
        self.shop()
        self.staging()

    def shop(self, web: str = "", top: str = "", *, others: str = "", settings: str = "", image: str = "web:1") -> None:
        """`web` has further keys of that service, `others` further services, and `settings` keys of `x-skep`."""
        services = f"services: {{web: {{{_joined(image and f'image: {image}', web)}}}, {others}}}\n{top}\n"
        extension = f"x-skep: {{{_joined('' if self.layout == 'docker' else 'compose: true', settings)}}}\n"
        if self.layout == "included":
            self.files["stacks/shop/compose.project.yaml"] = services
            services = "include: [{path: [compose.project.yaml]}]\n"
        self.files[SHOP] = extension + services

    def staging(self, settings: str = "", web: str = "", top: str = "") -> None:
        services = f"services: {{web: {{{web}}}}}\n" if web else ""
        self.files[STAGING] = f"x-skep: {{{_joined('sandbox_of: shop', settings)}}}\n{services}{top}\n"

    def read(self, name: str = "staging") -> FolderStack:
        return read_sandbox(folder_of(self.files), "prod", "staging", name)

    def refusal(self) -> str:
        with pytest.raises(InvalidError) as raised:
            self.read()
        return str(raised.value)

    def follow(self, settings: str = "") -> None:
        """Write the override that the only error advises."""
        [refusal] = self.refusal().splitlines()
        web = re.findall(r"give the service web `(.+?)`", refusal)
        self.staging(settings, "".join(web), "".join(re.findall(r"write `(.+?)`", refusal)))

    def service(self, service: str = "web", name: str = "staging") -> Any:
        return next(one for one in self.read(name).spec.contents.services if one.name == service)

    def container(self, service: str = "web", name: str = "staging") -> Any:
        return self.service(service, name).body["TaskTemplate"]["ContainerSpec"]

    def environment(self, name: str = "staging") -> dict[str, str]:
        return dict(entry.split("=", 1) for entry in self.container(name=name).get("Env", ()))

    def secrets(self) -> list[bytes | None]:
        return [secret.content for secret in self.read().spec.contents.secrets]

    def warnings(self) -> str:
        return "\n".join(map(str, self.read().stack.warnings))


def _joined(*entries: str) -> str:
    return ", ".join(filter(None, entries))


@pytest.fixture(params=["docker", "compose", "included"])
def site(request: pytest.FixtureRequest) -> Site:
    return Site(request.param)


# --- The merge


@pytest.mark.parametrize("name", ["staging", "pr-12"])
def test_the_file_overrides_the_original_under_its_own_name(site: Site, name: str) -> None:
    site.shop("environment: {A: shop, B: shop, NAME: '${COMPOSE_PROJECT_NAME}'}", "name: shop")
    site.files["stacks/shop/.env"] = site.files["stacks/staging/.env"] = "COMPOSE_PROJECT_NAME=shop"
    site.staging(web="environment: {B: own}")
    assert site.environment(name) == {"A": "shop", "B": "own", "NAME": name}
    assert site.service(name=name).body["Name"] == f"{name}_web"
    assert site.read(name).spec.contents.sandbox == Sandbox("shop", "staging")


def test_an_unchanged_folder_gives_the_same_mark(site: Site) -> None:
    site.shop(ROUTED)
    site.staging(f"password: {PASSWORD}", OWN_DOMAIN)
    assert site.read().mark == site.read().mark != site.read("pr-12").mark


@pytest.mark.guard
@pytest.mark.parametrize("name", ["staging", "pr-12"])
def test_builds_are_named_after_the_sandbox_and_keep_their_context(site: Site, name: str) -> None:
    site.shop("build: ../../../shop", image="")
    [build] = site.read(name).stack.builds
    assert (build.name, build.context) == (f"{name}/web", "../shop")
    assert f"/{name}/web:" in site.container(name=name)["Image"]


@pytest.mark.guard
def test_no_object_keeps_a_name_of_the_original(site: Site) -> None:
    site.shop(
        "volumes: ['data:/data'], configs: [conf], secrets: [key]",
        "volumes: {data: {name: live}}\nconfigs: {conf: {name: live, file: a}}\nsecrets: {key: {name: live, file: a}}",
    )
    site.files["stacks/shop/a"] = "a"
    assert not re.search(r'[":/]live', request_text(site.read().spec))
    assert site.container()["Mounts"][0]["Source"] == "staging_data"


def test_paths_begin_in_the_folder_of_their_file(site: Site) -> None:
    site.shop("volumes: ['./uploads:/uploads', './a.conf:/a.conf', './b.conf:/b.conf']")
    site.staging(web="volumes: ['./b.conf:/b.conf']")
    site.files |= {"stacks/shop/a.conf": "a", "stacks/shop/b.conf": "b", "stacks/staging/b.conf": "own"}
    [shop], _ = read_folder(folder_of(site.files), "prod")
    [mount] = shop.spec.contents.services[0].body["TaskTemplate"]["ContainerSpec"]["Mounts"]
    assert [one["Source"] for one in site.container(name="pr-12")["Mounts"]] == [
        mount["Source"].replace("shop", "pr-12")
    ]
    assert sorted(config.content for config in site.read().spec.contents.configs) == [b"a", b"own"]


@pytest.mark.parametrize(("name", "owner"), [("staging", None), ("pr-12", "pr-12")])
def test_only_the_volumes_of_a_preview_go_with_it(site: Site, name: str, owner: str | None) -> None:
    site.shop("volumes: ['data:/data']", "volumes: {data: {}}")
    assert site.container(name=name)["Mounts"][0]["VolumeOptions"]["Labels"].get(SANDBOX_LABEL) == owner


# --- What it drops


@pytest.mark.parametrize(
    ("web", "dropped"),
    [
        ("ports: ['8123:80']", "8123"),
        ("ports: [{target: 80, published: 8123, mode: host}]", "8123"),
        ("deploy: {resources: {reservations: {memory: 1G}}}", "Reservations"),
        ("deploy: {labels: {traefik.http.routers.a.rule: Host(`shop.test`), traefik.enable: 'true'}}", "traefik"),
        ("labels: {caddy: shop.test}", "caddy"),
        ("x-skep: {url: 'https://shop.test/up'}", "shop.test"),
        ("deploy: {mode: global}", "Global"),
    ],
)
def test_it_drops_what_belongs_to_the_original(site: Site, web: str, dropped: str) -> None:
    site.shop(web)
    assert dropped not in request_text(site.read().spec)


@pytest.mark.parametrize(
    ("web", "top", "replicas"),
    [
        ("deploy: {replicas: 3}", "", 1),
        ("deploy: {replicas: 0}", "", 0),
        ("x-skep: {schedule: '0 3 * * *'}, deploy: {replicas: 0}", "", 0),
        (f"deploy: {{replicas: 0, {CRON_LABELS}}}", "labels", 0),
        (f"deploy: {{mode: global, restart_policy: {{condition: none}}, {CRON_LABELS}}}", "labels", 0),
    ],
)
def test_a_service_runs_once_and_a_scheduled_one_never(site: Site, web: str, top: str, replicas: int) -> None:
    schedule = top and f"schedule: {top}"
    if site.layout == "included":
        site.shop(web, f"x-skep: {{{schedule}}}")
    else:
        site.shop(web, settings=schedule)
    service = site.service()
    assert (service.body["Mode"], service.options.schedule) == ({"Replicated": {"Replicas": replicas}}, "")
    assert "cronjob" not in json.dumps(service.body)


def test_only_the_repository_of_the_backup_policy_stays(site: Site) -> None:
    site.shop("volumes: ['data:/data']", "volumes: {data: {}}", settings="backup: {to: main, every: 15m}")
    policy = site.read().spec.contents.backup
    assert policy and (policy.to, policy.no_schedule, policy.no_drill) == ("main", True, True)
    assert not site.read("pr-12").spec.contents.policies


@pytest.mark.parametrize(
    ("own", "warning"),
    [("ports: ['8123:80']", "publishes no port"), ("deploy: {labels: {traefik.enable: 'true'}}", "traefik.enable")],
)
def test_a_dropped_key_of_its_own_file_is_named(site: Site, own: str, warning: str) -> None:
    site.shop(own)
    assert warning not in site.warnings()
    site.staging(web=own)
    assert warning in site.warnings()


# --- Networks


def test_one_new_internal_network_has_all_aliases(site: Site) -> None:
    site.shop(
        "networks: {front: {aliases: [www]}, shared: }",
        "networks: {front: {name: front}, shared: {external: true}}",
        others="db: {image: db}",
    )
    assert [(one["Name"], one["Internal"]) for one in site.read().spec.contents.networks] == [("staging_sandbox", True)]
    [attachment] = site.service().body["TaskTemplate"]["Networks"]
    assert attachment["Target"] == "staging_sandbox"
    assert {"web", "www", "shop_web"} <= {*attachment["Aliases"]}


def test_a_release_job_shares_the_way_out_but_not_the_domain(site: Site) -> None:
    site.shop("x-skep: {domain: shop.test, port: 80, release: migrate}", others="db: {image: db}")
    site.staging("password: false", "x-skep: {domain: dev.test, outside: true}")
    services = site.read().spec.contents.services
    assert {one.name: [net["Target"] for net in one.body["TaskTemplate"]["Networks"]] for one in services} == {
        "web": [SANDBOXES_NETWORK, "staging_outside", "staging_sandbox"],
        "web-release": ["staging_outside", "staging_sandbox"],
        "db": ["staging_sandbox"],
    }
    assert "web-release" in site.read().spec.contents.awaited


# --- What it refuses


@pytest.mark.guard
@pytest.mark.parametrize(
    ("web", "top"),
    [
        ("volumes: ['/srv/live:/data']", ""),
        ("volumes: ['/srv/live:/data/']", ""),
        ("volumes: ['/srv/live:/data:ro']", ""),
        ("volumes: ['/srv/live:/var/lib/app.data']", ""),
        ("volumes: [{type: bind, source: /srv/live, target: /data}]", ""),
        ("volumes: ['/srv/live:/data'], deploy: {replicas: 2}", ""),
        ("volumes: ['/srv/live:/data'], deploy: {mode: global}", ""),
        ("volumes: ['data:/data']", "volumes: {data: {external: true, name: live}}"),
        ("volumes: ['data:/data']", "volumes: {data: {driver_opts: {type: nfs, device: ':/live'}}}"),
        ("volumes: ['data:/data']", "volumes: {data: {driver: live}}"),
        ("configs: [conf]", "configs: {conf: {external: true, name: live}}"),
        ("secrets: [key]", "secrets: {key: {external: true, name: live}}"),
        ("network_mode: host", ""),
        (ROUTED.replace("shop", "live"), ""),
    ],
)
def test_anything_shared_is_refused_with_an_override_that_works(site: Site, web: str, top: str) -> None:
    site.shop(web, top)
    site.staging("password: false")
    site.follow("password: false")
    site.files[STAGING] = str(site.files[STAGING]).replace("NAME", "dev.test")
    site.files |= {"stacks/staging/FILE": "own", "secrets/staging.key.age": "own"}
    assert not re.search(r'[":/]live', request_text(site.read().spec))


def test_the_advice_has_one_volume_for_each_host_path(site: Site) -> None:
    others = "db: {image: db, volumes: ['/srv/db:/data']}, worker: {image: a, volumes: ['/srv/web:/files']}"
    site.shop("volumes: ['/srv/web:/data']", others=others)
    keys = dict(re.findall(r'service (\w+) `volumes: \["(.+?):', site.refusal()))
    assert keys["web"] == keys["worker"] != keys["db"]


@pytest.mark.parametrize(
    ("mount", "from_original", "from_own"),
    [
        ("/etc/localtime:/etc/localtime:ro", True, True),
        ("/srv/a:/a:ro", False, True),
        ("/srv/a:/a", False, False),
        ("/var/run/docker.sock:/var/run/docker.sock:ro", False, False),
    ],
)
def test_a_host_path_must_be_read_only_and_repeated(
    site: Site, mount: str, from_original: bool, from_own: bool
) -> None:
    site.shop(f"volumes: ['{mount}']")
    for is_allowed, own in ((from_original, ""), (from_own, f"volumes: ['{mount}']")):
        site.staging(web=own)
        assert site.container()["Mounts"] if is_allowed else "would share this path" in site.refusal()


def test_a_socket_goes_with_an_override_of_all_mounts(site: Site) -> None:
    site.shop("volumes: ['/var/run/docker.sock:/var/run/docker.sock']")
    site.follow()
    site.files[STAGING] = str(site.files[STAGING]).replace("ITS OTHER MOUNTS", "")
    assert "Mounts" not in site.container()


def test_an_external_object_that_no_service_uses_is_no_obstacle(site: Site) -> None:
    site.shop("secrets: [key]", "secrets: {key: {external: true}}")
    site.staging(web="secrets: !reset []")
    assert site.secrets() == []


@pytest.mark.parametrize("directory", ["/prod", "/prod/stacks", "/prod/stacks/staging", "/prod/stacks/shop", "/"])
def test_the_working_directory_does_not_decide_whose_a_key_is(site: Site, directory: str) -> None:
    site.shop("x-skep: {url: 'https://shop.test/up'}, volumes: ['/srv/a:/a:ro']")
    site.staging(web="volumes: ['/srv/a:/a:ro']")
    files = folder_of(site.files)
    host = Host(
        lambda path: files.read(path.removeprefix("/prod/")),
        {},
        directory,
        in_installation=lambda: True,
        stack_folder=StackFolder("/prod/stacks/staging", lambda path: files.entries(path.removeprefix("/prod/"))),
    )
    stack = read_stack([posixpath.relpath(f"/prod/{STAGING}", directory)], "staging", host)
    assert not stack.contents.services[0].options.url


# --- Domains and the password


def test_its_domain_replaces_all_addresses_of_the_original(site: Site) -> None:
    site.shop("x-skep: {domain: [shop.test, b.shop.test], redirect: www.shop.test, port: 80, url: 'https://shop.test'}")
    site.staging(f"password: {PASSWORD}", OWN_DOMAIN)
    options = site.service(name="pr-12").options
    assert (options.domains, options.port, options.hold) == (("pr-12.dev.test",), 80, False)
    text = request_text(site.read().spec)
    assert "shop.test" not in text
    assert PASSWORD not in text


@pytest.mark.parametrize(
    "more", ["", ", redirect: www.shop.test, sticky: true, middlewares: a", f", password: {PASSWORD}"]
)
def test_a_reset_leaves_no_domain(site: Site, more: str) -> None:
    site.shop(f"x-skep: {{domain: shop.test, port: 80{more}}}")
    assert "or `!reset null` for none" in site.refusal()
    site.staging(web="x-skep: {domain: !reset null}")
    assert not site.service().options.domains
    assert "traefik" not in request_text(site.read().spec)


def test_a_domain_may_come_from_a_variable_of_its_own(site: Site) -> None:
    site.shop("x-skep: {domain: '${HOST}', port: 80}")
    site.staging("password: false")
    site.files["stacks/shop/.env"] = "HOST=shop.test"
    assert "is a domain of shop" in site.refusal()
    site.files[STAGING_ENV] = "HOST=dev.test"
    assert site.service().options.domains[0] == "dev.test"


def test_a_list_with_one_name_of_the_original_is_refused(site: Site) -> None:
    site.shop("x-skep: {domain: ['${HOST}', shop.test], port: 80}")
    site.staging("password: false")
    site.files[STAGING_ENV] = "HOST=dev.test"
    assert "is a domain of shop" in site.refusal()


@pytest.mark.parametrize(
    ("original", "of_file", "of_service", "expected"),
    [
        ("", PASSWORD, "", PASSWORD),
        ("", "false", "", ""),
        ("", "", "false", ""),
        ("", PASSWORD, "false", ""),
        ("", "false", PASSWORD, PASSWORD),
        ("password-of-the-original", PASSWORD, "", PASSWORD),
        ("password-of-the-original", "", "", "password-of-the-original"),
        ("password-of-the-original", "false", "", "password-of-the-original"),
        ("password-of-the-original", "", "false", ""),
    ],
)
def test_the_password_of_a_domain(site: Site, original: str, of_file: str, of_service: str, expected: str) -> None:
    site.shop(f"x-skep: {{domain: shop.test, port: 80, {original and f'password: {original}'}}}")
    own = f"x-skep: {{domain: dev.test, {of_service and f'password: {of_service}'}}}"
    site.staging(of_file and f"password: {of_file}", own)
    assert site.service().options.password == (expected and password_digest(expected))


def test_a_domain_without_a_password_is_refused_with_advice_that_works(site: Site) -> None:
    site.shop(ROUTED)
    site.staging(web=OWN_DOMAIN)
    [(line, variable)] = re.findall(
        r"Add `(.+?)` beside this key, and run `skep env set staging (\w+)`", site.refusal()
    )
    site.staging(line, OWN_DOMAIN)
    for value in (None, "", "false", "short"):
        site.files[STAGING_ENV] = "" if value is None else f"{variable}={value}"
        assert "x-skep.password" in site.refusal()
    site.files[STAGING_ENV] = f"{variable}={PASSWORD}"
    assert site.service().options.password == password_digest(PASSWORD)


# --- Values

USES = {
    "a reference": "environment: {KEY: '${KEY}'}",
    "a default": "environment: {KEY: '${KEY:-none}'}",
    "a required one": "environment: {KEY: '${KEY:?}'}",
    "a bare name": "environment: [KEY]",
    "the .env as env_file": "env_file: .env",
    "an encrypted env_file": "env_file: ../../secrets/mail.env.age",
    "a raw env_file": "env_file: [{path: ../../secrets/mail.env.age, format: raw}]",
}


@pytest.mark.guard
@pytest.mark.parametrize("use", USES)
def test_an_encrypted_variable_is_set_or_inherited(site: Site, use: str) -> None:
    site.shop(USES[use])
    site.files["secrets/mail.env.age" if "mail" in USES[use] else SHOP_ENV] = "KEY=live\n"
    refusal = site.refusal()
    assert "`skep env set staging KEY`" in refusal
    site.staging(re.findall(r"`(inherit: .+?)`", refusal)[0])
    assert site.environment() == {"KEY": "live"}
    site.files[STAGING_ENV] = "KEY=test\n"
    assert site.environment() == {"KEY": "test"}
    site.staging()
    assert site.environment("pr-12") == {"KEY": "test"}
    site.files[STAGING_ENV] = "KEY=\n"
    assert site.environment()["KEY"] in ("", "none") if use != "a required one" else "KEY" in site.refusal()


def test_the_refusal_lists_each_open_name_once(site: Site) -> None:
    site.shop("env_file: ../../secrets/mail.env.age, secrets: [key]", "secrets: {key: {file: ../../secrets/key.age}}")
    site.files |= {SHOP_ENV: "A=1\nB=2\nZONE=3", "secrets/mail.env.age": "C=4", "secrets/key.age": "5"}
    site.staging("inherit: [ZONE]")
    with pytest.raises(WithheldError, match=r"lacks A, B, C, the secret key, because.*`skep secret set staging.NAME`"):
        site.read()


def test_plain_values_arrive_unless_it_sets_them(site: Site) -> None:
    site.shop("environment: {A: '${A}', B: '${B}'}, env_file: app.env")
    site.files |= {"stacks/shop/.env": "A=1\nB=2", "stacks/shop/app.env": "C=3\nD=4", STAGING_ENV: "B=own\nD=own"}
    assert site.environment() == {"A": "1", "B": "own", "C": "3", "D": "own"}


def test_an_inherited_value_is_built_from_its_own_parts(site: Site) -> None:
    site.shop("environment: {URL: '${URL}'}")
    site.files |= {SHOP_ENV: "KEY=live\nURL=db://${KEY}@db", STAGING_ENV: "KEY=test"}
    site.staging("inherit: [URL]")
    assert site.environment() == {"URL": "db://test@db"}


@pytest.mark.parametrize("use", ["a reference", "the .env as env_file", "an encrypted env_file"])
@pytest.mark.parametrize(("written", "value"), [("'a b #$c'", "a b #$c"), ('"a\\nb"', "a\nb"), ("'\"a\"'", '"a"')])
def test_its_own_value_arrives_literally(site: Site, use: str, written: str, value: str) -> None:
    site.shop(USES[use])
    site.files |= {SHOP_ENV: "KEY=live", "secrets/mail.env.age": "KEY=live", STAGING_ENV: f"KEY={written}"}
    assert site.environment() == {"KEY": value}


def test_a_mounted_env_has_its_values_and_no_comment(site: Site) -> None:
    site.shop("volumes: ['./.env:/app/.env:ro']")
    site.files |= {SHOP_ENV: "# KEY=old\nKEY=live # or older\nZONE=UTC # KEY=oldest\n", STAGING_ENV: "KEY=test\nNEW=1"}
    site.staging("inherit: [ZONE]")
    [content] = site.secrets()
    assert content and re.findall(rb"(?m)^\w+=\w+", content) == [b"KEY=test", b"ZONE=UTC", b"NEW=1"]
    assert b"old\n" not in content


def test_its_encrypted_values_turn_a_mounted_plain_env_into_a_secret(site: Site) -> None:
    site.shop("volumes: ['./.env:/app/.env:ro']")
    site.files |= {"stacks/shop/.env": "KEY=plain\n", STAGING_ENV: "KEY=hidden\n"}
    assert not site.read().spec.contents.configs
    assert site.secrets() == [b"KEY=hidden\n"]


SECRET_USES = {
    "a secret": ("secrets: [key]", "secrets: {key: {file: ../../secrets/key.age}}"),
    "a mount": ("volumes: ['../../secrets/key.age:/key:ro']", ""),
    "a build": ("pull_policy: build, build: {secrets: [key]}", "secrets: {key: {file: ../../secrets/key.age}}"),
}


@pytest.mark.guard
@pytest.mark.parametrize("use", SECRET_USES)
def test_a_secret_is_replaced_or_inherited(site: Site, use: str) -> None:
    def arrived() -> object:
        return site.read("pr-12").stack.builds[0].secrets["key"] if use == "a build" else site.secrets()[0]

    site.shop(*SECRET_USES[use], image="" if use == "a build" else "web:1")
    site.files["secrets/key.age"] = "live"
    assert "`skep secret set staging.key`" in site.refusal()
    site.staging("inherit: [key]")
    assert arrived() == b"live"
    site.staging()
    site.files["secrets/staging.key.age"] = "test"
    assert arrived() == b"test"


def test_an_encrypted_env_file_is_replaced_or_inherited_as_a_whole(site: Site) -> None:
    site.shop(USES["an encrypted env_file"])
    site.files["secrets/mail.env.age"] = "A=live\nB=live"
    site.staging("inherit: [mail.env]")
    assert site.environment() == {"A": "live", "B": "live"}
    site.staging()
    site.files["secrets/staging.mail.env.age"] = "A=test"
    assert site.environment() == {"A": "test"}


@pytest.mark.parametrize(
    ("web", "top"),
    [
        ("env_file: ../shop/.env", ""),
        ("env_file: ../../secrets/shop@env.age", ""),
        ("environment: {A: '${KEY}'}", ""),
        ("secrets: [key]", "secrets: {key: {file: ../../secrets/shop@env.age}}"),
        ("secrets: [key]", "secrets: {key: {environment: KEY}}"),
    ],
)
def test_its_own_file_is_no_way_to_a_value(site: Site, web: str, top: str) -> None:
    site.files[SHOP_ENV] = "KEY=live"
    site.staging(web=web, top=top)
    assert "lacks KEY" in site.refusal()


def test_a_stray_password_in_an_env_file_is_not_listed_as_a_name(site: Site) -> None:
    site.shop(USES["an encrypted env_file"])
    site.files["secrets/mail.env.age"] = "A=1\nc2VzYW1lIG9wZW4gdXA=\n"
    refusal = site.refusal()
    assert "expected NAME=VALUE" in refusal
    assert "c2VzYW1l" not in refusal


def test_a_misspelled_name_in_inherit_gets_a_hint(site: Site) -> None:
    site.files |= {SHOP_ENV: "TIME_ZONE=UTC", STAGING_ENV: "TIME_ZONE=CET"}
    site.staging("inherit: [TIMEZONE]")
    assert re.search("no variable or secret TIMEZONE.*TIME_ZONE", site.warnings())


PLACES = (
    "environment: {A: '${V0}', V1: , B: 'x${V2:-y}'}",
    "env_file: [.env, ../../secrets/mail.env.age]",
    "volumes: ['./.env:/app/.env:ro', '../../secrets/s0.age:/s0:ro']",
    "command: 'run ${V0} ${V3}'",
    "labels: {a: '${V1}'}",
    "secrets: [s1, s2, s3]",
    "configs: [c]",
    "x-skep: {release: 'migrate ${V2}'}",
    "build: {args: {V0: , A: '${V3}'}, secrets: [s1, s2]}",
    "stop_grace_period: '${V3}'",
)
DEFINITIONS = """
secrets: {s1: {file: ../../secrets/s1.age}, s2: {environment: V2}, s3: {file: ../../secrets/mail.env.age}}
configs: {c: {content: 'a ${V1}'}}
"""
LINES = ("{}={}", "{}='{}'", 'export {}="{}"', "{}={} # why", '{}="a\n{}"', "{0}=a\n{0}={1}", "# {0}={1}\n{0}=a")


def everything_from(site: Site, name: str) -> str:
    """All that a deploy would send, build or print."""
    try:
        read = site.read(name)
    except InvalidError as error:
        return str(error)
    contents = read.spec.contents
    data = [one.content for one in (*contents.secrets, *contents.configs)]
    builds = [(build.keys, build.secrets) for build in read.stack.builds]
    return f"{request_text(read.spec)} {create_requests(contents)} {data} {builds} {read.stack.warnings}"


@pytest.mark.guard
@pytest.mark.parametrize("seed", range(4))
def test_only_inherited_values_occur_anywhere(site: Site, seed: int) -> None:
    rng = random.Random(f"{site.layout} {seed}")
    variables = ["V0", "V1", "V2", "V3", "M0", "M1"]
    secrets = ["s0", "s1"]
    arrivals = 0
    for _ in range(8):
        places = [place for place in PLACES if rng.random() < (0.1 if "grace" in place else 0.6)]
        site.shop(_joined(*places), DEFINITIONS, image="" if "build" in str(places) else "web:1")
        live = {name: f"live{rng.getrandbits(64):x}" for name in (*variables, *secrets)}
        fates = {name: rng.choices(["own", "inherited", "open"], [10, 6, 0.5])[0] for name in live}
        end = rng.choice(["\n", "\r\n"])
        files = {
            SHOP_ENV: end.join(rng.choice(LINES).format(name, live[name]) for name in variables[:4]),
            "secrets/mail.env.age": end.join(f"{name}={live[name]}" for name in variables[4:]),
            STAGING_ENV: "".join(f"{name}=own\n" for name in variables if fates[name] == "own"),
            "secrets/staging.mail.env.age": "M0=own",
            **{f"secrets/{name}.age": live[name] for name in secrets},
            **{f"secrets/staging.{name}.age": "own" for name in secrets if fates[name] == "own"},
        }
        site.files = {path: text for path, text in site.files.items() if not path.endswith(".age")} | files
        if rng.random() < 0.3:
            del site.files["secrets/staging.mail.env.age"]
        site.staging(f"inherit: [{', '.join(name for name in live if fates[name] == 'inherited')}]")
        found = everything_from(site, rng.choice(["staging", "pr-12"]))
        assert not [name for name in live if fates[name] != "inherited" and live[name] in found], site.files
        arrivals += "live" in found
    assert arrivals, "no case has got as far as a value"


# --- The key


@pytest.mark.parametrize(
    "text",
    [
        "\ufeffx-skep:\r\n  sandbox_of: shop\r\n  inherit:\r\n    - KEY\r\n",
        "x-skep: {sandbox_of: shop, inherit: [KEY]}\n".encode("utf-16"),
        "---\n# sandbox_of: wiki\n'x-skep':\n  \"sandbox_of\" : 'shop'  # why\n  inherit: [KEY]\n...\n",
        "x-base: &base {sandbox_of: shop, inherit: [KEY]}\nx-skep: *base",
        "x-base: &base {sandbox_of: shop}\nx-names: &names [KEY]\nx-skep: {<<: *base, inherit: *names}",
        '{"x-colour": "#fff", "x-skep": {"sandbox_of": "shop", "inherit": ["KEY"]}}',
        "x-skep: {sandbox_of: shop, inherit: [KEY]}\nservices:\n",
    ],
)
def test_files_as_people_save_them(site: Site, text: str | bytes) -> None:
    site.shop("env_file: .env")
    site.files |= {STAGING: text, SHOP_ENV: "\ufeffKEY=1\r\n\r\nOWN=live\r\n", STAGING_ENV: "\ufeffOWN=2\r\n"}
    assert sandboxes_in(folder_of(site.files)) == ["staging"]
    assert site.environment() == {"KEY": "1", "OWN": "2"}


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("x-skep: {sandbox_of: shop}\nservices: [", "compose.yaml:2"),
        ("x-skep:\n\tsandbox_of: shop", "compose.yaml:2"),
        ("x-skep:\n  inherit: [KEY]\n  sandbox_of: shop\n  inherit: []", "compose.yaml:4"),
        ("x-skep: {sandbox_of: shop}\n# caf\xe9".encode("latin-1"), "UTF-8"),
        ("x-skep: {sandbox_of: shpo}", "did you mean"),
        ("x-skep: {sandbox_of: staging}", "must name another stack"),
        ("x-skep: {sandbox_of: ../stacks/shop}", "must name another stack"),
        ("x-skep: {sandbox_of: '${OF}'}", "without a variable"),
        ("x-skep: {sandbox_of: }", "must name another stack"),
        ("x-skep: {sandbox_of: [shop]}", "must name another stack"),
        ("x-skep: {sandbox_of: shop, inherit: KEY}", "x-skep.inherit: must be a list"),
        ("x-skep: {sandbox_of: shop, inherit: [KEY], inherits: []}", "inherits"),
        ("x-skep: {sandbox_of: shop, inherit: [KEY], previews: many}", "x-skep.previews"),
        ("x-skep: {sandbox_of: shop, inherit: [KEY]}\nservices: {wbe: {user: a}}", "services.wbe"),
    ],
)
def test_a_broken_sandbox_names_its_fault_and_holds_up_no_stack(site: Site, text: str | bytes, error: str) -> None:
    site.files |= {STAGING: text, SHOP_ENV: "KEY=live"}
    assert error in site.refusal()
    stacks, faults = read_folder(folder_of(site.files), "prod")
    assert ([stack.spec.name for stack in stacks], faults) == (["shop"], {})


def test_a_sandbox_of_a_sandbox_is_refused(site: Site) -> None:
    site.files |= {"stacks/demo/compose.yaml": site.files[STAGING], STAGING: "x-skep: {sandbox_of: demo}"}
    assert "demo is a sandbox itself" in site.refusal()


@pytest.mark.parametrize(
    "text", ["# sandbox_of: shop\nservices: {}", "services: {web: {image: a, environment: {sandbox_of: shop}}}"]
)
def test_the_word_elsewhere_makes_no_sandbox(text: str) -> None:
    assert sandboxes_in(folder_of({STAGING: text})) == []


@pytest.mark.parametrize(
    ("web", "settings"), [("x-skep: {outside: true}", ""), ("", "inherit: [A]"), ("", "previews: 1")]
)
def test_the_keys_of_sandboxes_are_refused_in_other_stacks(site: Site, web: str, settings: str) -> None:
    site.shop(web, settings=settings)
    _, faults = read_folder(folder_of(site.files), "prod")
    assert "only in a stack with x-skep.sandbox_of" in str(faults["shop"][0])


def test_the_key_needs_an_installation_and_the_first_file() -> None:
    text = "x-skep: {sandbox_of: shop}"
    assert "of an installation" in errors(text)[0]
    assert "first file" in errors("services: {}", text)[0]
