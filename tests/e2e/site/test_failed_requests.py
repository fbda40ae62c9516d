"""An application that answers with 500: the install shows its output, and the stack's log the proxy's side."""

import json
import re

import pytest

from tests.e2e.laptop import Laptop
from tests.e2e.site.installation import DOMAIN, Site, installed_site
from tests.e2e.waiting import eventually

pytestmark = [pytest.mark.docker, pytest.mark.slow]

SERVE = """
mkdir -p /site/cgi-bin && cd /site/cgi-bin
cat >index.cgi <<END
#!/bin/sh
[ $$VERSION = good ] && status='200 OK' || { status='500 Error'; echo "no such table in $$VERSION" >/proc/1/fd/2; }
printf 'HTTP/1.0 %s\\r\\n\\r\\n' "\\$$status"
END
sed "s/= good/= never/" index.cgi >checkout
chmod +x *
exec httpd -f -p 8080 -h /site
"""


def install(site: Site, version: str, *, exits: int) -> str:
    web = {
        "image": "example/shop:1",
        "command": ["sh", "-c", SERVE],
        "environment": {"VERSION": version},
        "stop_signal": "SIGKILL",
        "deploy": {"endpoint_mode": "dnsrr"},
        "x-skep": {"domain": DOMAIN, "port": 8080},
    }
    site.laptop.write("stacks/shop/compose.yaml", json.dumps({"services": {"web": web}}))
    return site.laptop.install(exits=exits)


def test_errors_are_shown_by_the_install_and_beside_the_applications_lines(laptop: Laptop) -> None:
    with installed_site(laptop, 1) as site:
        assert re.search(r"Last output of shop_web.1 .*\n +no such table in first\n", install(site, "first", exits=1))
        install(site, "good", exits=0)
        failure = install(site, "second", exits=1)
        assert ("rolled back" in failure, "  no such table in second\n" in failure) == (True, True)

        eventually(
            lambda: site.internet.ask(DOMAIN, "POST", "/cgi-bin/checkout?token=hunter2", Cookie="hunter2")[0], 500
        )
        request = rf"proxy_traefik.host1 +\| 500 for POST {DOMAIN} from [\d.]+ after \d+ ms\n"
        for flags in ((), ("--since", "1h")):
            assert re.search(
                rf"shop_web.1@host1 +\| no such table in good\n{request}", laptop.skep("stack", "logs", "shop", *flags)
            )
        assert re.fullmatch(request, laptop.skep("stack", "logs", "shop", "--grep", "for POST"))
        assert "proxy_traefik" not in laptop.skep("logs", "shop", "web", "--since", "1h")
        assert "hunter2" not in laptop.skep("stack", "logs", "proxy", "--since", "1h")
