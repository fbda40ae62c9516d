"""Production's addresses in a sandbox: their counterparts, their refusal, and the key for an API on a second name."""

import re
from pathlib import Path

import pytest

from skep.installation.builds.source_addresses import address_refusals
from skep.model.domains.address_map import AddressMap
from skep.model.domains.passwords import key_paths
from skep.specs.stack import request_text
from tests.specs.compose.test_sandboxes import PASSWORD, SHOP_ENV, STAGING, STAGING_ENV, Site

SHOP = "x-skep: {domain: shop.example.org, port: 80, redirect: www.shop.example.org}"
API = "api: {image: a, x-skep: {domain: api.shop.example.org, port: 80}}"
LOGIN = "services: {sso: {image: a, x-skep: {domain: login.example.org, port: 80}}}"

ADDRESSES = AddressMap(
    {"shop.example.org", "api.shop.example.org", "login.example.org"},
    {
        "shop.example.org": "pr.dev.test",
        "api.shop.example.org": "api-pr.dev.test",
        "shop.example.org/v1": "v1.dev.test",
    },
)


def staging(site: Site, settings: str = "password: false", web: str = "", api: str = "") -> None:
    """Write a sandbox with its own names for `web` and `api`. `api` has further keys of that service's `x-skep`."""
    services = (
        f"web: {{x-skep: {{domain: '${{COMPOSE_PROJECT_NAME}}.dev.test'}}, {web}}}, "
        f"api: {{x-skep: {{domain: 'api-${{COMPOSE_PROJECT_NAME}}.dev.test', {api}}}}}"
    )
    site.files[STAGING] = f"x-skep: {{sandbox_of: shop, {settings}}}\nservices: {{{services}}}"


@pytest.fixture(params=["docker", "included"])
def site(request: pytest.FixtureRequest) -> Site:
    site = Site(request.param)
    site.files["stacks/sso/compose.yaml"] = LOGIN
    staging(site)
    return site


def variables(site: Site) -> dict[str, str]:
    """The variables of `web`, without the one that Compose's rules add."""
    return {name: value for name, value in site.environment().items() if name != "HOSTNAME"}


# --- Texts


@pytest.mark.parametrize(
    ("text", "own"),
    [
        ("https://api.shop.example.org/a?b", "https://api-pr.dev.test/a?b"),
        ("wss://API.Shop.example.org:443", "wss://api-pr.dev.test:443"),
        ("shop.example.org,api.shop.example.org localhost", "pr.dev.test,api-pr.dev.test localhost"),
        ("https://ann:pw@shop.example.org", "https://ann:pw@pr.dev.test"),
        ("?next=https%3A%2F%2Fshop.example.org%2Fa", "?next=https%3A%2F%2Fpr.dev.test%2Fa"),
        (r'"https:\/\/shop.example.org"', r'"https:\/\/pr.dev.test"'),
        ("${HOST:-shop.example.org}", "${HOST:-pr.dev.test}"),
        ("//shop.example.org/v1/a //shop.example.org/v10", "//v1.dev.test/a //pr.dev.test/v10"),
        (".shop.example.org", ".dev.test"),
        ("https://*.example.org", "https://*.dev.test"),
    ],
)
def test_an_address_gets_its_counterpart(text: str, own: str) -> None:
    assert (ADDRESSES.replaced(text), ADDRESSES.strays_in(text)) == (own, [])


@pytest.mark.parametrize(
    "text",
    [
        "Shop <orders@shop.example.org>",
        "https://example.org",
        "smtp.shop.example.org",
        "myshop.example.org shop.example.organic shop.example.org.uk",
        "root /var/www/shop.example.org;",
    ],
)
def test_another_name_a_mail_address_and_a_path_stay(text: str) -> None:
    assert (ADDRESSES.replaced(text), ADDRESSES.names_in(text)) == (text, [])


@pytest.mark.parametrize(
    ("names", "own"),
    [(["pr.example.org"], "pr.example.org"), (["a.dev.test", "b.dev.test"], "dev.test"), (["a.org", "b.org"], "")],
)
@pytest.mark.parametrize("dot", ["", "."])
def test_the_domain_of_a_cookie_covers_the_sandbox_and_no_production(names: list[str], own: str, dot: str) -> None:
    production = ["shop.example.org", "api.example.org"]
    addresses = AddressMap(production, dict(zip(production, names, strict=False)))
    assert addresses.replaced(f"{dot}example.org", "SESSION_COOKIE_DOMAIN") == dot + (own or "example.org")
    beside = AddressMap(production, dict(zip(production, ["pr.example.org", "api-pr.example.org"], strict=True)))
    assert beside.strays_in(f"{dot}example.org", "COOKIE_DOMAIN") == ["example.org"]


# --- Where the reader looks

PLACES = {
    "A": ("environment: {A: URL}", "", {}),
    "B": ("env_file: b.env", "", {"stacks/shop/b.env": "B=URL"}),
    "C": ("pull_policy: build, build: {args: {C: URL}}", "", {}),
    "web": ("command: [serve, URL], healthcheck: {test: [CMD, get, URL]}", "", {}),
    "conf": ("configs: [conf]", "configs: {conf: {content: 'fetch(URL)'}}", {}),
    "./a.js": ("volumes: ['./a.js:/a.js:ro']", "", {"stacks/shop/a.js": "fetch('URL')"}),
    "key": (
        "secrets: [key], pull_policy: build, build: {secrets: [key]}",
        "secrets: {key: {file: k}}",
        {"stacks/shop/k": "URL"},
    ),
}


def write_shop(site: Site, holder: str, url: str) -> None:
    web, top, files = PLACES[holder]
    image = "" if "build" in web else "web:1"
    site.shop(f"{SHOP}, {web.replace('URL', repr(url))}", top.replace("URL", url), others=API, image=image)
    site.files |= {path: text.replace("URL", url) for path, text in files.items()}


def texts(site: Site, name: str = "staging") -> str:
    read = site.read(name)
    data = [one.content for one in (*read.spec.contents.configs, *read.spec.contents.secrets)]
    return f"{request_text(read.spec)} {data} {[(build.keys, build.secrets) for build in read.stack.builds]}"


@pytest.mark.parametrize("holder", PLACES)
def test_each_text_gets_the_domain_of_its_preview(site: Site, holder: str) -> None:
    write_shop(site, holder, "https://www.shop.example.org/a")
    assert "https://pr-12.dev.test/a" in texts(site, "pr-12")
    assert "example.org" not in texts(site, "pr-12")
    assert f"replaces production's in {holder}" in site.warnings()
    staging(site, f"password: false, keep_addresses: [{holder}]")
    assert "https://www.shop.example.org/a" in texts(site)


@pytest.mark.parametrize("holder", PLACES)
def test_a_name_without_a_counterpart_is_refused_with_a_way_to_keep_it(site: Site, holder: str) -> None:
    write_shop(site, holder, "https://login.example.org/a")
    assert f"{holder} has login.example.org" in site.refusal()
    staging(site, "password: false, " + re.findall(r"`(keep_addresses: .+?)`", site.refusal())[0])
    assert "https://login.example.org/a" in texts(site)


def test_a_kept_variable_stays_in_a_mounted_env_too(site: Site) -> None:
    site.shop(f"{SHOP}, env_file: .env, volumes: ['./.env:/app/.env:ro']", others=API)
    site.files[SHOP_ENV] = "SSO=https://login.example.org\nURL=https://shop.example.org\n"
    staging(site, "password: false, inherit: [SSO, URL], keep_addresses: [SSO]")
    assert variables(site) == {"SSO": "https://login.example.org", "URL": "https://staging.dev.test"}
    assert site.secrets() == [b"SSO=https://login.example.org\nURL=https://staging.dev.test\n"]


@pytest.mark.parametrize(
    "routed",
    [
        "x-skep: {domain: '${HOST}', port: 80}, labels: {a: '${NEW:?}'}",
        "deploy: {labels: {traefik.http.routers.a.rule: 'Host(`shop.example.org`)'}}",
        "x-skep: {url: 'https://shop.example.org/up'}",
    ],
)
def test_productions_names_are_read_with_its_own_values(site: Site, routed: str) -> None:
    site.shop(f"{routed}, environment: {{A: 'https://shop.example.org'}}")
    site.files |= {SHOP_ENV: "HOST=shop.example.org", STAGING_ENV: "HOST=dev.test\nNEW=1"}
    site.staging(web="x-skep: {domain: !reset null}")
    assert "A has shop.example.org" in site.refusal()


def test_a_stack_that_cannot_be_read_is_named(site: Site) -> None:
    site.shop(SHOP, others=API)
    site.files["stacks/sso/compose.yaml"] = "["
    assert "cannot look for the domains of sso" in site.warnings()


def test_an_encrypted_address_in_a_command_stays_hidden(site: Site) -> None:
    site.shop(f"{SHOP}, command: 'ping ${{HOOK}}'", others=API)
    site.files[SHOP_ENV] = "HOOK=https://shop.example.org/t0ken"
    staging(site, "password: false, inherit: [HOOK]")
    assert "https://staging.dev.test/t0ken" in site.service().options.hidden


# --- The source of a build

URL = "https://api.shop.example.org"


@pytest.mark.parametrize(
    ("dockerfile", "files", "web", "is_refused"),
    [
        (f"ARG VITE_API={URL}", {}, "", True),
        (f"ARG VITE_API={URL}", {}, f"build: {{args: {{VITE_API: '{URL}'}}}}", False),
        (f'ENV A=1 VITE_API="{URL}"', {}, "environment: {VITE_API: a}", True),
        (f"ENV API {URL}", {}, "", True),
        (f"ENV API {URL}", {}, "environment: {API: a}", False),
        (f"RUN VITE_API={URL} npm run build", {}, "", True),
        (f"LABEL home={URL}\nRUN get {URL}\n# ENV A={URL}", {}, "", False),
        ("COPY . .", {"app/.env.production": f"VITE_API={URL}"}, "", True),
        ("COPY . .", {".env.production": f"VITE_API={URL}"}, "build: {args: {VITE_API: a}}", True),
        ("ARG VITE_API\nCOPY . .", {".env.production": f"VITE_API={URL}"}, "build: {args: {VITE_API: a}}", False),
        ("COPY . .", {".env.production": f"VITE_API={URL}", ".dockerignore": ".env*"}, "", False),
        ("COPY . .", {".env.example": f"VITE_API={URL}", ".env": f"# A={URL}"}, "", False),
    ],
)
def test_an_address_in_the_source_is_refused_unless_it_is_overridden(
    site: Site, tmp_path: Path, dockerfile: str, files: dict[str, str], web: str, is_refused: bool
) -> None:
    for name, text in {"Dockerfile": f"FROM a\n{dockerfile}\n", **files}.items():
        (tmp_path / "code" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "code" / name).write_text(text)
    site.shop(f"{SHOP}, build: ../../code", others=API, image="")
    staging(site, web=web)
    assert bool([*address_refusals(tmp_path, site.read().stack.builds[0])]) is is_refused
    staging(site, "password: false, keep_addresses: [API, VITE_API]", web)
    assert not [*address_refusals(tmp_path, site.read().stack.builds[0])]


# --- An API on a second name


def test_only_the_urls_of_a_front_end_get_the_key(site: Site) -> None:
    environment = f"environment: {{API: '{URL}/v1', HOST: api.shop.example.org, ORIGINS: '{URL}', APP: 'https://shop.example.org'}}"
    others = f"{API.replace('image: a', f'image: a, {environment}')}, worker: {{image: a, {environment}}}"
    site.shop(f"{SHOP}, {environment}", others=others)
    staging(site, f"password: {PASSWORD}")
    api = site.service("api").options
    assert api.callers == ("staging.dev.test",)
    assert variables(site) == {
        "API": f"https://api-staging.dev.test{key_paths(api)['api-staging.dev.test']}/v1",
        "HOST": "api-staging.dev.test",
        "ORIGINS": "https://api-staging.dev.test",
        "APP": "https://staging.dev.test",
    }
    assert ".key" not in str([site.container("api"), site.container("worker")])


@pytest.mark.parametrize(
    ("settings", "api"),
    [("password: false", ""), ("password: false", f"password: {PASSWORD}"), (f"password: {PASSWORD}", "api: false")],
)
def test_no_key_goes_to_an_open_front_end_or_against_the_file(site: Site, settings: str, api: str) -> None:
    site.shop(f"{SHOP}, environment: {{API: '{URL}'}}", others=API)
    staging(site, settings, api=api)
    assert variables(site) == {"API": "https://api-staging.dev.test"}


@pytest.mark.parametrize(("written", "has_key"), [("", False), ("api: true", True)])
def test_the_file_can_call_any_service_an_api(site: Site, written: str, has_key: bool) -> None:
    site.shop(f"{SHOP}, environment: {{DATA: '{URL}'}}", others=API.replace("api:", "data:"))
    staging(site, f"password: {PASSWORD}", api=written)
    site.files[STAGING] = str(site.files[STAGING]).replace("api: {", "data: {").replace("api-", "data-")
    assert ("/.key/" in site.environment("api-pr")["DATA"]) is has_key
