"""`url` in the `x-skep` of a service, and the settings of its probe."""

import json

import pytest
import trustme

from skep.model.errors import InvalidError
from skep.model.spec import StackSpec
from skep.model.stack import ServiceOptions
from skep.specs.canonical import from_json, to_json
from skep.specs.compose.reader import create_requests
from skep.specs.stack_service import workload_of
from tests.specs.compose.reading import errors, read, web

URL = "https://shop.example.org/health"
CA = trustme.CA()
PEM, KEY = CA.cert_pem.bytes().decode(), CA.private_key_pem.bytes().decode()


def file(**settings: object) -> str:
    return web(f"x-skep: {json.dumps({'url': URL} | settings)}")


def test_settings_are_stored_without_a_key_and_change_no_request() -> None:
    text = file(connect_to="[2001:db8::1]:8443", ca_file="ca.pem", expect_status=401)
    stack = read(text, files={"ca.pem": f"\ufeff# Zürich\n{KEY}{PEM}".replace("\n", "\r\n")})
    (service,) = stack.contents.services
    spec, workload = StackSpec("st", stack.contents), workload_of(service, "st", "")
    assert service.options == ServiceOptions(url=URL, connect_to="[2001:db8::1]:8443", ca=PEM, expect_status=401)
    assert (from_json(to_json(spec)), from_json(to_json(workload)), stack.warnings) == (spec, workload, ())
    assert create_requests(stack.contents) == create_requests(read(web()).contents)


@pytest.mark.parametrize("url", ["http://192.0.2.1:8080", "https://bücher.example./ä?to=a@b#c", "http://[::1]/@ann"])
def test_unusual_url_is_accepted(url: str) -> None:
    assert read(file(url=url)).contents.services[0].options.url == url


@pytest.mark.parametrize(
    ("key", "value", "start"),
    [
        ("url", "shop.example.org", "must start with https://"),
        ("url", "", "must start with https://"),
        ("url", "https://ann:hunter2@shop.example.org", "must not contain credentials"),
        ("url", "https://ann:hunter2/x@shop.example.org", "must have a valid host"),
        ("url", "https:///health", "must have a valid host"),
        ("url", "https://shop..org", "must have a valid host"),
        ("url", "https://shop:70000", "must have a valid host"),
        ("url", "https://[::1", "must have a valid host"),
        ("url", f"{URL}\n", "must not contain spaces"),
        pytest.param("url", URL * 100, "must have at most", id="long"),
        ("url", [URL], "must be a single value"),
        ("connect_to", "https://192.0.2.1", "must be HOST or HOST:PORT"),
        ("connect_to", "2001:db8::1", "must be HOST or HOST:PORT"),
        ("connect_to", "host:0", "must be HOST or HOST:PORT"),
        ("expect_status", 502, "must be"),
        ("ca_file", "absent", "can't read"),
        ("ca_file", "key", "must contain certificates in PEM form"),
        ("ca_file", "damaged", "contains a damaged certificate"),
        ("ca_file", "bundle", "must contain at most 64 KiB"),
    ],
)
def test_mistake_is_one_error_with_its_place(key: str, value: object, start: str) -> None:
    files = {"key": KEY, "damaged": PEM[:100] + PEM[200:], "bundle": PEM * 200}
    (error,) = errors(file(**{key: value}), files=files)
    assert error.startswith(f"1.yml:4: services.web.x-skep.{key}: {start}")
    assert "hunter2" not in error


def test_scheduled_job_takes_no_url() -> None:
    (error,) = errors(file(schedule="@daily"), web("deploy: {replicas: 0}"))
    assert "needs a service that runs all the time" in error


@pytest.mark.parametrize("text", [web("x-skep: {connect_to: host}"), file(url="http://shop", ca_file="ca.pem")])
def test_setting_without_effect_is_a_warning(text: str) -> None:
    assert [warning.message.partition(":")[0] for warning in read(text).warnings] == ["ignored"]


@pytest.mark.parametrize("labels", ["labels: {traefik.enable: 'true'}", "labels: [traefik.enable=true]"])
def test_traefiks_labels_outside_deploy_are_a_warning(labels: str) -> None:
    own = f"x-skep: {{url: '{URL}'}}"
    (warning,) = read(web(own, labels)).warnings
    assert (warning.path, "deploy.labels" in warning.message) == ("services.web.labels", True)
    assert not read(web(own, labels, f"deploy: {{{labels}}}")).warnings


def test_server_checks_the_url_too() -> None:
    text = to_json(StackSpec("st", read(file()).contents))
    with pytest.raises(InvalidError, match="must start with https://"):
        from_json(text.replace(b"https://", b"ftp://"))
