"""A Node cannot fill the memory or the disk of a client that reads its responses."""

from __future__ import annotations

import io
import socket
import threading
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from antctl.api import agent, transport
from antctl.api.mode import current
from antctl.api.session import Session
from antctl.errors import CommandError
from antctl.packetcapture.remote import API, PAGE
from client import endpoint
from client.errors import ConnectionFailed
from client.rest import RestClient
from tests.antctl.server import FixedServer, write_kubeconfig

MIB = 1 << 20
TOO_LARGE = "the response exceeds 1 MiB: ask for less"


@pytest.fixture
def server() -> Iterator[FixedServer]:
    """Answers /STATUS/SIZE with that status and a body of that size."""

    def respond(path: str, _: object) -> tuple[int, bytes]:
        status, size = map(int, path.strip("/").split("/"))
        return status, bytes(size)

    with closing(FixedServer(respond)) as made:
        yield made


@pytest.fixture
def session(server: FixedServer, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Session:
    monkeypatch.delenv("POD_NAME", raising=False)
    return Session(current(), str(write_kubeconfig(tmp_path / "kubeconfig", server.url)))


@pytest.fixture
def target(session: Session, server: FixedServer, monkeypatch: pytest.MonkeyPatch) -> endpoint.Endpoint:
    """An agent's endpoint that leads to the server."""
    monkeypatch.setattr(endpoint, "MAX_AGENT_RESPONSE", MIB)
    node = {"status": {"addresses": [{"type": "InternalIP", "address": "127.0.0.1"}]}}
    found = agent.endpoint(session, "one", {"nodeRef": {"name": "one"}}, node, insecure=True)
    return replace(found, url=server.url, tls=None, server_name=None)


@pytest.mark.parametrize("status", [200, 500])
def test_antctl_limits_the_response_of_an_agent_but_not_of_the_kubernetes_api(
    session: Session, target: endpoint.Endpoint, status: int
) -> None:
    assert len(session.request(f"/{status}/{MIB}", endpoint=target).body) == MIB
    with pytest.raises(CommandError, match=TOO_LARGE):
        session.request(f"/{status}/{MIB + 1}", endpoint=target)
    assert len(session.request(f"/{status}/{MIB + 1}").body) == MIB + 1


async def test_a_rest_client_limits_the_response_of_an_agent(target: endpoint.Endpoint) -> None:
    async with RestClient(target) as client:
        assert len(await client.get(f"/200/{MIB}")) == MIB
        with pytest.raises(ConnectionFailed, match=TOO_LARGE):
            await client.get(f"/200/{MIB + 1}")


def test_a_download_is_limited(session: Session, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(transport, "MAX_FILE", MIB)
    file = io.BytesIO()
    with pytest.raises(CommandError, match=TOO_LARGE):
        session.request(f"/200/{2 * MIB}", sink=file)
    assert file.tell() <= MIB


@pytest.mark.parametrize("to_file", [False, True])
def test_a_body_that_ends_early_is_an_error(
    session: Session, target: endpoint.Endpoint, to_file: bool
) -> None:
    def respond() -> None:
        with listener.accept()[0] as connection:
            connection.recv(MIB)
            connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 10\r\n\r\n1234")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=respond, daemon=True).start()
        short = replace(target, url=f"http://127.0.0.1:{listener.getsockname()[1]}")
        with pytest.raises(CommandError, match="the response ended after 4 of 10 bytes"):
            session.request("/", endpoint=short, sink=io.BytesIO() if to_file else None)


def test_a_relayed_page_of_a_capture_is_limited(session: Session) -> None:
    assert len(API(session).send("cannot download", f"/200/{PAGE}").body) == PAGE
    with pytest.raises(CommandError, match="exceeds 4 MiB"):
        API(session).send("cannot download", f"/200/{PAGE + 1}")
