"""The log of a real Traefik with the flags of a new proxy file."""

import json
import re
import subprocess
from http.client import HTTPConnection
from pathlib import Path

import pytest

from skep.model.domains.proxy_settings import FAILED_REQUEST_FLAGS, FALLBACK_ROUTER
from skep.planner.logs.failed_requests import request_text, routes_of
from tests.contract.test_proxy_counters import LOOPBACK, free_port
from tests.e2e.waiting import eventually
from tests.engines import conda

pytestmark = pytest.mark.slow

SECRET = "hunter2"
RULES = {"shop": "Host(`shop.test`)", "blog": "Host(`blog.test`)"}
LABELS = {"traefik.http.routers.shop.rule": RULES["shop"], "traefik.http.routers.idle.rule": "Host(`idle.test`)"}


def test_only_failed_requests_are_logged_without_query_or_headers(tmp_path: Path) -> None:
    port = free_port()
    routers = {name: {"rule": rule, "service": "closed"} for name, rule in RULES.items()}
    routers["well"] = {"rule": "Host(`well.test`)", "service": "noop@internal"}
    routers[FALLBACK_ROUTER] = {"rule": "PathPrefix(`/`)", "priority": -1000, "service": "closed"}
    services = {"closed": {"loadBalancer": {"servers": [{"url": f"http://{LOOPBACK}:{free_port()}"}]}}}
    (tmp_path / "routes.yaml").write_text(json.dumps({"http": {"routers": routers, "services": services}}))

    def send(host: str) -> int:
        connection = HTTPConnection(LOOPBACK, port, timeout=10)
        headers = {"Host": host, **dict.fromkeys(("Cookie", "Referer", "User-Agent", "Authorization"), SECRET)}
        try:
            connection.request("POST", f"/orders?token={SECRET}", SECRET, headers)
            return connection.getresponse().status
        except OSError:
            return 0
        finally:
            connection.close()

    flags = ("--global.checkNewVersion=false", f"--entryPoints.web.address={LOOPBACK}:{port}", *FAILED_REQUEST_FLAGS)
    command = [conda.program("traefik"), f"--providers.file.directory={tmp_path}", *flags]
    log = tmp_path / "log"
    with log.open("w") as file, subprocess.Popen(command, stdout=file, stderr=file) as traefik:
        try:
            eventually(lambda: send("well.test"), 418)
            assert [send(f"{name}.test") for name in ("shop", "blog", "idle", "other")] == [502] * 4
            eventually(lambda: log.read_text().count("DownstreamStatus"), 4)
        finally:
            traefik.kill()
    assert SECRET not in log.read_text()
    texts = (request_text(line, routes_of([{"Labels": LABELS}])) for line in log.read_text().splitlines())
    assert sorted(re.sub(r"\d+ ms", "N ms", text) for text in texts if text) == [
        f"502 for POST idle.test from {LOOPBACK} after N ms: no replica was running",
        f"502 for POST shop.test from {LOOPBACK} after N ms",
    ]


def test_a_path_that_the_user_logs_is_shown_without_its_query() -> None:
    fields = {"DownstreamStatus": 500, "RouterName": "shop@swarm", "RequestHost": "shop.test", "RequestPath": "/a?b"}
    line = json.dumps(fields, separators=(",", ":"))
    assert request_text(line, routes_of([{"Labels": LABELS}])) == "500 for a request to shop.test/a"
