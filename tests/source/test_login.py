"""git gets its login and nothing else of this machine, and each failure names its cause."""

import asyncio
import os
import pwd
import subprocess
import threading
import traceback
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from skep.model.errors import UnavailableError
from skep.model.source.commit import Remote
from skep.source import login
from skep.source.git_source import GitSource
from tests.conditions import until
from tests.engines.git_http import BASIC, PASSWORD, GitHttp, git_http
from tests.sim.seeds import first_in_ci
from tests.source.checkout import Checkout, with_password


async def failure(source: GitSource) -> str:
    with pytest.raises(UnavailableError) as raised:
        await source.read("main")
    logged = "".join(traceback.format_exception(raised.value))
    assert PASSWORD not in logged and BASIC not in logged and str(raised.value).isprintable()
    return str(raised.value)


def processes(checkout: Checkout) -> list[bytes]:
    """The arguments and variables of the processes that work in the cache."""
    found = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "cwd").readlink().is_relative_to(checkout.cache):
                found.append((process / "cmdline").read_bytes() + (process / "environ").read_bytes())
    return found


def keygen(*arguments: str | Path) -> str:
    return subprocess.check_output(["ssh-keygen", *arguments], text=True)


@pytest.mark.parametrize(
    ("end", "encoding"), first_in_ci([("", "utf-8"), ("\r\n", "utf-8-sig"), (" \r\n\r\n", "utf-16")])
)
async def test_logins_work_as_editors_save_them(checkout: Checkout, end: str, encoding: str) -> None:
    def saved(content: bytes) -> bytes:
        return ((end or "\n").join(content.decode().splitlines()) + end).encode(encoding)

    with checkout.over_ssh() as ssh, checkout.over_https() as https:
        first = checkout.source(replace(ssh, ssh_key=saved(ssh.ssh_key)))
        second = checkout.source(replace(https, password=saved(https.password), ca=saved(https.ca)))
        assert await first.head("main") == await second.head("main")


@pytest.mark.slow
async def test_ssh_trusts_only_the_stated_host_keys(checkout: Checkout) -> None:
    with checkout.over_ssh() as remote:
        other, fingerprint = (
            (checkout.home / "foreign.pub").read_text(),
            keygen("-lf", checkout.home / "host").split()[1],
        )
        assert await checkout.source(replace(remote, host_keys=(other, *remote.host_keys))).head("main")
        for keys in ((), (other,)):
            assert f"offers ssh-ed25519 {fingerprint}." in await failure(
                checkout.source(replace(remote, host_keys=keys))
            )


@pytest.mark.slow
async def test_a_url_may_have_the_form_of_scp(checkout: Checkout, monkeypatch: pytest.MonkeyPatch) -> None:
    user = pwd.getpwuid(os.getuid())
    with checkout.over_ssh() as remote:
        monkeypatch.setattr(login, "_SSH", f"{login._SSH} -p {urlsplit(remote.url).port}")  # this form has no port
        relative = await asyncio.to_thread(os.path.relpath, checkout.path, user.pw_dir)
        source = checkout.source(replace(remote, url=(url := f"{user.pw_name}@127.0.0.1:{relative}")))
        assert list((await source.read("main")).stacks) == ["shop"]
    assert (await failure(source)).startswith(f"cannot read {url}: ")


@pytest.mark.slow
async def test_a_failure_of_ssh_names_its_cause(checkout: Checkout) -> None:
    with checkout.over_ssh() as remote:
        keygen("-p", "-a1", "-N", "passphrase", "-f", checkout.home / "user")
        for name, why in {"foreign": "deploy key", "user": "passphrase", "user.pub": "must be a private key"}.items():
            assert why in await failure(checkout.source(replace(remote, ssh_key=(checkout.home / name).read_bytes())))
        assert (await failure(checkout.source(replace(remote, url=f"{remote.url}x")))).endswith("be a git repository")
    assert (await failure(checkout.source(remote))).endswith("Connection refused")


@pytest.mark.slow
async def test_a_login_that_prints_is_named_as_the_cause(checkout: Checkout) -> None:
    with checkout.over_ssh('ForceCommand echo Welcome; eval "$SSH_ORIGINAL_COMMAND"') as remote:
        assert "begins with 'Welc', which is not git's. If the login prints" in await failure(checkout.source(remote))


async def test_https_needs_the_authority_and_the_password(checkout: Checkout, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("GIT_SSL_NO_VERIFY", "1")
    with checkout.over_https() as remote:
        assert "certificate" in await failure(checkout.source(replace(remote, ca=b"")))
        assert "refused the credentials" in await failure(checkout.source(replace(remote, password=b"wrong")))


async def test_an_error_page_cannot_repeat_the_login(server: GitHttp, source: GitSource) -> None:
    page = "noise\n" * 20_000 + f"\x1b[2Jdenied {PASSWORD} {BASIC}"
    server.fault = lambda: b"403 No\r\nContent-Type: text/plain\r\n\r\n" + page.encode()
    assert "denied *** ***" in await failure(source)


async def test_the_login_follows_no_redirect(checkout: Checkout, server: GitHttp, source: GitSource) -> None:
    with git_http(checkout.path) as other:
        server.fault = lambda: b"301 Moved\r\nLocation: %b/info/refs\r\n\r\n" % other.url.encode()
        assert "Use the final URL" in await failure(source) and other.sent == 0


async def test_other_protocols_are_refused(checkout: Checkout, server: GitHttp) -> None:
    for url in (str(checkout.path), f"file://{checkout.path}", "ext::true", server.url.replace("http", "git")):
        assert "not allowed" in await failure(checkout.source(Remote(url)))


async def test_the_users_settings_do_not_apply(
    checkout: Checkout, source: GitSource, monkeypatch: pytest.MonkeyPatch
) -> None:
    (checkout.home / ".gitconfig").write_text("[broken")
    monkeypatch.setenv("HOME", str(checkout.home))
    monkeypatch.setenv("GIT_CONFIG_SYSTEM", str(checkout.home / ".gitconfig"))
    assert list((await source.read("main")).stacks) == ["shop"]


async def test_a_missing_git_is_named(checkout: Checkout, source: GitSource, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(checkout.home))
    assert "the program git is missing" in await failure(source)


async def test_a_hung_call_shows_no_login_and_leaves_nothing(checkout: Checkout, server: GitHttp) -> None:
    asked, ended = threading.Event(), threading.Event()

    def hang() -> bytes:
        asked.set()
        ended.wait(120)
        return b"503 Late\r\n\r\n"

    server.fault = hang
    call = asyncio.create_task(checkout.source(with_password(server.url)).head("main"))
    await asyncio.to_thread(asked.wait, 60)
    visible = b"".join(processes(checkout)).decode()
    assert server.url in visible and PASSWORD not in visible and BASIC not in visible
    assert {path.stat().st_mode & 0o077 for path in checkout.cache.rglob("*")} == {0}
    call.cancel()
    await asyncio.wait([call])
    assert "within 0.2 s" in await failure(checkout.source(with_password(server.url), head_s=0.2))
    await until(lambda: asyncio.to_thread(processes, checkout), [])
    assert not any(checkout.cache.iterdir())
    ended.set()


def test_the_servers_own_words_follow_a_refused_login() -> None:
    said = "Invalid username or token. Password authentication is not supported for Git operations."
    log = f"remote: {said}\nfatal: Authentication failed for 'https://git.example.org/ops/prod.git/'\n"
    assert login.explain(Remote("https://git.example.org/ops/prod.git"), log).endswith(f"said: {said}")
