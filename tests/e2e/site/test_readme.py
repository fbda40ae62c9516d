"""The first screen of the README, with its Compose file and commands, on hosts without Docker and Python."""

import re
from pathlib import Path

import pytest

from skep.docker.node_image import example_entries
from tests.e2e.laptop import Laptop
from tests.e2e.site.internet import internet
from tests.e2e.waiting import phase
from tests.engines.host_systems import BARE_SYSTEMD

README = (Path(__file__).parents[3] / "README.md").read_text()
[(STACK_PATH, STACK)] = re.findall(r"^```yaml\n# (\S+)\n(.*?)^```$", README, re.MULTILINE | re.DOTALL)
[(INIT, INSTALL, LAST_LINES)] = re.findall(r"^\$ (skep .*)\n\$ (skep .*)\n…\n([^`]*)```$", README, re.MULTILINE)
DOMAIN = "hello.example.test"
GREETING = "Welcome"


@pytest.mark.docker
@pytest.mark.alone
@pytest.mark.timeout(1800)
def test_two_commands_put_the_readmes_stack_online(laptop: Laptop) -> None:
    with internet(laptop.network) as outside, laptop.explaining_failures():
        serve = f'CMD ["sh", "-c", "mkdir /www; echo {GREETING} >/www/index.html; exec httpd -f -p 80 -h /www"]'
        [image] = re.findall(r"image: (\S+)", STACK)
        outside.publish(laptop.network.engine.import_image(image, example_entries(), serve))
        for host in laptop.boot(3, BARE_SYSTEMD):
            outside.give_authority(host)
        outside.point(DOMAIN, laptop.hosts[0].address)
        laptop.variables["no_proxy"] = DOMAIN

        with phase("from bare hosts to an answer over HTTPS"):
            run(INIT, laptop)
            stack = laptop.network.home / STACK_PATH
            stack.parent.mkdir()
            stack.write_text(with_own_values(STACK, laptop))
            output = run(f"{INSTALL} --yes", laptop)
            assert outside.ask(DOMAIN, "GET", "/") == (200, f"{GREETING}\n")
        assert output.endswith(with_own_values(LAST_LINES, laptop))


def with_own_values(text: str, laptop: Laptop) -> str:
    text = text.replace("192.0.2", laptop.network.subnet).replace("YOUR_EMAIL", "ops@example.org")
    return text.replace("example.org", "example.test")


def run(command: str, laptop: Laptop) -> str:
    """Type the command in the home folder, and return its output."""
    done = laptop.call("sh", "-c", f"cd && {with_own_values(command, laptop)}")
    assert done.returncode == 0, done
    return done.stdout
