"""From an agent's request to its certificate: both sides, with the roles of the overlay and no others."""

from __future__ import annotations

import asyncio
import base64
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, nullcontext
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest
import pytest_asyncio

from agent.features.encryption.ipsec.certificates import Certificates
from agent.features.encryption.ipsec.credentials import Credentials
from apis.ipsec import AUTHORITY
from apiserver.issuing import create_authority
from client import kubeconfig
from client.endpoint import bearer
from client.resources import SECRETS, SERVICE_ACCOUNTS, SIGNING_REQUESTS
from client.rest import RestClient
from controller.config.ipsec import IPsecCSRSigner
from controller.features.ipsec.signer import Signer
from lab import apply, pods
from lab.bootstrap import IPSEC_ACCESS, MANIFESTS
from tests.controller.control_plane import ControlPlane
from tests.kubernetes.cluster import running
from tests.support.waiting import eventually
from tests.support.wrongclock import clock_ahead

pytestmark = [pytest.mark.daemons, pytest.mark.asyncio(loop_scope="module")]

NAMESPACE = "kube-system"


@dataclass
class Clients:
    admin: RestClient
    controller: RestClient
    agent: RestClient  # of a Pod on Node one
    unbound: RestClient  # the agents' account, with a token of no Pod


@asynccontextmanager
async def clients_of(plane: ControlPlane) -> AsyncIterator[Clients]:
    try:
        await plane.start_api()
        access = [path for path in MANIFESTS if path.name in ("access-agent.yaml", "access-controller.yaml")]
        await plane.create(*apply.read([*access, IPSEC_ACCESS]))
        await plane.create(
            *({"apiVersion": "v1", "kind": "Node", "metadata": {"name": n}} for n in ("one", "two"))
        )
        await plane.create(pods.pod(f"{NAMESPACE}/agent", node="one", serviceAccountName="antrea-agent"))
        controller, unbound = [
            await kubeconfig.load(str(await plane.account(name)))
            for name in ("antrea-controller", "antrea-agent")
        ]
        spec = {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": "agent"}}
        request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
        answer = await plane.kube.create(SERVICE_ACCOUNTS.path("antrea-agent", NAMESPACE, "token"), request)
        bound = replace(unbound, headers=bearer(msgspec.json.decode(answer)["status"]["token"]))
        async with RestClient(controller) as first, RestClient(bound) as second, RestClient(unbound) as third:
            yield Clients(plane.kube, first, second, third)
    finally:
        await plane.end()


@pytest_asyncio.fixture(
    scope="module", loop_scope="module", params=["memory", pytest.param("real", marks=pytest.mark.kubernetes)]
)
async def clients(request: Any, tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Clients]:
    directory = tmp_path_factory.mktemp("signer")
    real = running(directory / "cluster") if request.param == "real" else nullcontext()
    async with real as cluster, clients_of(ControlPlane(directory, cluster)) as made:
        yield made


@asynccontextmanager
async def working(clients: Clients, node: Certificates, **settings: bool) -> AsyncIterator[None]:
    signer = Signer(clients.controller, NAMESPACE, IPsecCSRSigner(**settings))
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(work) for work in (signer.run(), node.follow(), node.run())]
        yield
        for task in tasks:
            task.cancel()


class Clock:
    def __init__(self, days: int = 0) -> None:
        self.off = timedelta(days=days)

    def __call__(self) -> datetime:
        return datetime.now(UTC) + self.off


def agent(client: RestClient, directory: Path, name: str = "one", clock: Clock | None = None) -> Certificates:
    return Certificates(client, NAMESPACE, name, directory, lambda: None, clock or Clock())


async def says(node: Certificates, words: str) -> str:
    await eventually(lambda: node.problem and words in node.problem.message, words)
    assert node.problem is not None
    return node.problem.message


async def test_a_certificate_is_kept_over_a_restart_and_renewed_in_time(
    clients: Clients, tmp_path: Path
) -> None:
    node = agent(clients.agent, tmp_path)
    async with working(clients, node):
        first = await eventually(lambda: node.current, "a certificate")
    assert first.certificate.subject.rfc4514_string() == "CN=one,O=antrea.io"
    assert 36 <= (first.certificate.not_valid_after_utc - first.renewal).days <= 110
    assert os.stat(first.settings(tmp_path)["private_key"]).st_mode & 0o777 == 0o600
    assert Credentials.read("two", tmp_path, first.settings(tmp_path)) is None

    clock = Clock()
    node = agent(clients.agent, tmp_path, clock=clock)
    node.current = Credentials.read("one", tmp_path, first.settings(tmp_path))
    assert node.current == first
    clock.off = first.renewal - clock() - timedelta(seconds=0.7)
    async with working(clients, node):
        await eventually(lambda: node.current and node.current.key != first.key, "the next one")
    assert clock() > first.renewal


@pytest.mark.parametrize(
    ("who", "name", "sentence"),
    [
        ("agent", "two", "it is for Node 'two', and comes from the agent of Node 'one'"),
        ("unbound", "one", "its sender's token is bound to no Pod"),
        ("admin", "one", "only system:serviceaccount:kube-system:antrea-agent may ask"),
    ],
)
async def test_only_the_agent_of_a_node_gets_its_certificate(
    clients: Clients, tmp_path: Path, caplog: pytest.LogCaptureFixture, who: str, name: str, sentence: str
) -> None:
    node = agent(getattr(clients, who), tmp_path, name)
    async with working(clients, node):
        assert "is Denied" in await says(node, sentence)
    assert node.current is None
    assert sentence in caplog.text


async def test_a_clock_that_is_a_day_behind_is_named_until_it_is_set(
    clients: Clients, tmp_path: Path
) -> None:
    clock = Clock(days=-1)
    node = agent(clients.agent, tmp_path, clock=clock)
    async with working(clients, node):
        await says(node, "its clock is before that: check the clocks")
        assert node.current is None
        clock.off = timedelta()
        await eventually(lambda: node.current and not node.problem, "the certificate is taken")


async def test_a_clock_that_is_a_day_ahead_is_named_and_does_no_harm(
    clients: Clients, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    node = agent(clients.agent, tmp_path, clock=Clock(days=1))
    async with working(clients, node):
        await eventually(lambda: node.current, "a certificate")
    assert "set the one that is off" in caplog.text


async def test_a_certificate_of_a_signer_whose_clock_was_ahead_is_given_up(
    clients: Clients, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("agent.features.encryption.ipsec.certificates.EARLY", 0.0)
    monkeypatch.setattr("controller.features.ipsec.authority.BACKDATED", timedelta(days=-1))
    node = agent(clients.agent, tmp_path)
    async with working(clients, node):
        await says(node, "its clock is before that")
        monkeypatch.setattr("controller.features.ipsec.authority.BACKDATED", timedelta(minutes=5))
        await eventually(lambda: node.current and not node.problem, "another certificate")


async def test_a_ca_and_a_certificate_from_a_clock_that_was_ahead_are_replaced(
    clients: Clients, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr("controller.features.ipsec.authority.BACKDATED", timedelta(hours=-8))
        node = agent(clients.agent, tmp_path, clock=(clock := Clock(days=1)))
        async with working(clients, node):
            early = await eventually(lambda: node.current, "a certificate")
    clock.off = timedelta()
    async with working(clients, node):
        await eventually(lambda: node.current != early and not node.problem, "another certificate")

    with clock_ahead():
        made = create_authority(AUTHORITY)
    data = {
        "tls.crt": base64.b64encode(made.certificate).decode(),
        "tls.key": base64.b64encode(made.key).decode(),
    }
    await clients.admin.patch(SECRETS.path(AUTHORITY, NAMESPACE), {"data": data})
    async with working(clients, node):
        await eventually(lambda: node.current.authority not in (early.authority, made.leaf), "another CA")
    assert node.current.authority.not_valid_before_utc < datetime.now(UTC)


async def test_a_controller_whose_clock_is_behind_keeps_the_ca(
    clients: Clients, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first, second = (agent(clients.agent, tmp_path / name) for name in "ab")
    async with working(clients, first):
        before = await eventually(lambda: first.current, "a certificate")
    monkeypatch.setattr(
        "controller.features.ipsec.signer.datetime", SimpleNamespace(now=lambda _: Clock(-1)())
    )
    async with working(clients, second):
        after = await eventually(lambda: second.current, "a certificate")
    assert after.authority == before.authority


async def test_an_administrator_approves(clients: Clients, tmp_path: Path) -> None:
    node = agent(clients.agent, tmp_path)
    async with working(clients, node, auto_approve=False):
        name = (await says(node, "waits to be approved")).split()[1]
        request = msgspec.json.decode(await clients.admin.get(SIGNING_REQUESTS.path(name)))
        assert not request.get("status")
        request["status"] = {"conditions": [{"type": "Approved", "status": "True"}]}
        await clients.admin.update(SIGNING_REQUESTS.path(name, subresource="approval"), request)
        await eventually(lambda: node.current, "a certificate")


async def test_an_administrator_brings_the_ca(
    clients: Clients, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    node, own = agent(clients.agent, tmp_path), create_authority("own", timedelta(days=30))
    async with working(clients, node):
        await eventually(lambda: node.current, "a certificate")
    await clients.admin.delete(SECRETS.path(AUTHORITY, NAMESPACE))
    async with working(clients, node, self_signed_ca=False):
        await eventually(lambda: "it is missing: create it" in caplog.text, "the complaint")
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": AUTHORITY}}
        await clients.admin.create(SECRETS.path(namespace=NAMESPACE), secret)
        await eventually(lambda: "have to be a certificate and its key" in caplog.text, "the complaint")
        data = {
            "tls.crt": base64.b64encode(own.certificate).decode(),
            "tls.key": base64.b64encode(own.key).decode(),
        }
        await clients.admin.patch(SECRETS.path(AUTHORITY, NAMESPACE), {"data": data})
        await eventually(lambda: node.current and node.current.authority == own.leaf, "a certificate of it")
    assert node.current is not None
    assert node.current.certificate.not_valid_after_utc == own.leaf.not_valid_after_utc
