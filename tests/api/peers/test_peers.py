"""The peer listener admits only servers of the same store, and clients keep their identity and role on the way."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import trustme

from skep.api.gateway import Waits
from skep.api.listeners.tls import Certificates, ServerFiles, TlsServer
from skep.api.peers.keys import PeerKeys
from tests.api.shared_servers import Server, seen, serving
from tests.server_thread import DEADLINE_S

ADMIN = {"Skep-Client": "mallory", "Skep-Role": "admin"}
PAUSE, SPEC = "/v1/workloads/web/pause", "/v1/workloads/web/spec"


@pytest.fixture
async def a(tmp_path: Path) -> AsyncIterator[Server]:
    async with serving("a", tmp_path) as server:
        server.follow(server)
        yield server


async def ask(address: str, context: ssl.SSLContext, method: str, path: str, **options: Any) -> tuple[int, str]:
    async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(DEADLINE_S)) as session:
        response = await session.request(method, f"https://{address}{path}", ssl=context, **options)
        return response.status, await response.text()


async def context_of(server: Server) -> ssl.SSLContext:
    keys = PeerKeys(server)
    await keys.update()
    return keys.client


def trusting_context(certificate: trustme.LeafCert | None) -> ssl.SSLContext:
    """Accepts every server, so only the server can refuse the connection."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if certificate:
        certificate.configure_cert(context)
    return context


async def test_strangers_and_old_tls_are_refused(a: Server) -> None:
    stranger, old = trustme.CA().issue_cert("localhost", common_name="skep server"), await context_of(a)
    old.minimum_version = old.maximum_version = ssl.TLSVersion.TLSv1_2
    a.secret, secret = b"another store", a.secret
    other, a.secret = await context_of(a), secret
    other.verify_mode = ssl.CERT_NONE
    for context in (trusting_context(None), trusting_context(stranger), other, old):
        with pytest.raises(aiohttp.ClientConnectionError):
            await ask(a.address, context, "POST", PAUSE, headers=ADMIN)
    assert a.forwarded == []
    assert (await ask(a.address, await context_of(a), "POST", PAUSE, headers=ADMIN))[0] == 200


async def test_a_follower_sends_nothing_to_a_server_of_another_store(a: Server, tmp_path: Path) -> None:
    async with serving("b", tmp_path, Waits(change_s=0, probe_s=DEADLINE_S)) as b:
        b.follow(a)
        for a.secret, b.secret in ((None, None), (b"one", b"another")):
            assert "is not a server of this store" in (await b.ask("POST", PAUSE)).json()["error"]
        assert a.forwarded == []
        a.secret = b.secret = b"restored"
        assert (await b.ask("POST", PAUSE)).status == 200


async def test_the_peer_port_enforces_roles_and_gives_no_links(a: Server) -> None:
    context = await context_of(a)
    for headers in ({}, {**ADMIN, "Skep-Role": "viewer"}, {**ADMIN, "Skep-Role": "root"}):
        assert (await ask(a.address, context, "POST", PAUSE, headers=headers))[0] == 403
    _, text = await ask(a.address, context, "POST", "/v1/web/link", headers=ADMIN, json={"role": "admin"})
    assert "only on the Unix socket" in text


async def test_a_client_cannot_forge_its_identity_or_role(a: Server, tmp_path: Path) -> None:
    authority, files = trustme.CA(), ServerFiles(*(str(tmp_path / name) for name in ("own", "own", "ca")))
    authority.cert_pem.write_to_path(files.client_ca)
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(files.cert)
    viewer, admin = (
        trusting_context(authority.issue_cert("x", common_name=name, organization_unit_name=f"skep:{role}"))
        for name, role in (("eve", "viewer"), ("Zoë 100%", "admin"))
    )
    async with serving("b", tmp_path) as b:
        b.follow(a)
        b.store_error = "specs must come from the leader"
        tls = TlsServer("127.0.0.1:0", b.gateway, Certificates(files))
        listening = asyncio.create_task(tls.serve(b.stop))
        await seen(lambda: tls.port)
        address = f"127.0.0.1:{tls.port}"
        assert "hidden" in (await ask(address, viewer, "GET", SPEC, headers=ADMIN))[1]
        assert "hidden" not in (await ask(address, admin, "GET", SPEC))[1]
        assert (await ask(address, viewer, "POST", PAUSE, headers=ADMIN))[0] == 403
        await ask(address, admin, "POST", PAUSE, headers=ADMIN)
    await listening
    await a.ask("POST", PAUSE, headers=ADMIN)
    assert a.forwarded == [SPEC, SPEC, PAUSE]
    assert (a.front.asked_by[0], a.front.asked_by[1][:3]) == ("Zoë 100%", "uid")
