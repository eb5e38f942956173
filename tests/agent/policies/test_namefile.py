"""Addresses of domain names outlive the agent, so that pods which remember an answer can go on."""

from __future__ import annotations

import ipaddress
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.core.policies import namefile, wire
from agent.core.policies.controller import PolicyController
from agent.core.policies.namefile import NameFile
from agent.core.policies.objects import Kind
from agent.core.policies.stream import Put
from agent.net.model import IPAddress
from client.rest import RestClient
from runtime.tasks import Supervisor
from tests.agent.policies.support import Datapath, group_message, pod_interface, policy_message, store_of
from tests.support.waiting import eventually

ADDRESS = ipaddress.ip_address("192.0.2.1")
SECOND, THIRD = ipaddress.ip_address("2001:db8::2"), ipaddress.ip_address("192.0.2.3")


class Agent:
    def __init__(self, directory: Path, minimum_ttl: int = 0) -> None:
        async def nobody() -> RestClient:
            raise OSError("there is no controller")

        self.datapath = Datapath()
        self.policies = PolicyController(
            node="n",
            directory=directory,
            connect=nobody,
            flows=self.datapath,
            commit=self.datapath.commit,
            interfaces=store_of(pod_interface("ns", "web", 1, "10.0.0.1")),
            families=frozenset({4}),
            minimum_ttl=minimum_ttl,
        )
        self.names = self.policies.cache.namespace_names

    async def apply_policy(self) -> None:
        group = group_message(Kind.APPLIED_TO_GROUP, "web", [{"pod": ("ns", "web")}])
        rules = [{"direction": "Out", "fqdns": ["*.example.com", "exact.test"]}]
        policy = policy_message("p", rules, ["web"], place=(250, 5))
        await self.policies.apply(
            [
                Put(Kind.APPLIED_TO_GROUP, wire.group(Kind.APPLIED_TO_GROUP, group), group),
                Put(Kind.NETWORK_POLICY, wire.policy(policy), policy),
            ]
        )
        await self.policies.reconciler.stage()

    def learn(self, address: IPAddress, ttl: float) -> None:
        self.policies.note_names(self.names.learn("ns", "www.example.com", {address: ttl}, address.version))

    async def save(self) -> None:
        await self.policies._flush()

    def kill(self) -> None:
        """Close the files without writing anything."""
        self.policies.disk.close()
        self.policies._name_file.close()


async def restored_ttls(directory: Path, minimum_ttl: int = 0) -> dict[IPAddress, int]:
    """Return the TTLs that the next agent has, in minutes."""
    agent = Agent(directory, minimum_ttl)
    await agent.policies.restore()
    return {ip: round(ttl / 60) for _, ip, ttl in agent.names.entries()}


@pytest.mark.parametrize("older_release", [False, True])
@pytest.mark.usefixtures("virtual_time")
async def test_restarted_agent_restores_saved_fqdn_addresses(tmp_path: Path, older_release: bool) -> None:
    first, supervisor = Agent(tmp_path), Supervisor()
    first.policies.start(supervisor)
    await first.apply_policy()
    first.learn(ADDRESS, 60)
    await eventually((tmp_path / "names-by-namespace.json").exists)
    await supervisor.close()
    assert (tmp_path / "names.json").read_text() == '{"www.example.com":["192.0.2.1"]}'
    if older_release:
        (tmp_path / "names-by-namespace.json").unlink()

    second = Agent(tmp_path)
    await second.policies.restore()
    (rule,) = second.datapath.wanted.values()
    assert rule.destinations == {ADDRESS}
    assert ("www.example.com" in second.policies.names) == older_release  # shared by all Namespaces


@pytest.mark.parametrize("content", [b"", b"{", b'{"a": 1}', b'{"a": ["no address"]}'])
def test_a_damaged_file_is_named_and_costs_nothing_else(
    tmp_path: Path, content: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "names.json").write_bytes(content)
    assert list(NameFile(tmp_path / "names.json").load()) == []
    assert "names.json cannot be read" in caplog.text


@pytest.fixture
async def agent(tmp_path: Path) -> AsyncIterator[Agent]:
    made = Agent(tmp_path)
    await made.apply_policy()
    yield made
    made.kill()


@pytest.mark.parametrize("saves", range(4))
async def test_each_address_keeps_its_ttl_whenever_the_agent_is_killed(agent, tmp_path, saves) -> None:
    for number, (address, ttl) in enumerate([(ADDRESS, 600), (SECOND, 1200), (ADDRESS, 3600)]):
        agent.learn(address, ttl)
        if number < saves:
            await agent.save()
    agent.learn(SECOND, 60)  # a Pod may still use the earlier response
    agent.names.refresh("exact.test", {THIRD: 1800})
    assert await restored_ttls(tmp_path) == {ADDRESS: 60, SECOND: 20, THIRD: 30}


async def test_the_minimum_ttl_counts_from_the_response_and_not_from_the_restart(tmp_path) -> None:
    first = Agent(tmp_path, minimum_ttl=600)
    await first.apply_policy()
    first.learn(ADDRESS, 1)
    first.kill()
    assert await restored_ttls(tmp_path, minimum_ttl=3600) == {ADDRESS: 10}


async def test_an_expired_address_stays_until_a_response_omits_it(agent, tmp_path) -> None:
    agent.learn(ADDRESS, 0)
    await agent.save()
    assert await restored_ttls(tmp_path) == {ADDRESS: 0}
    agent.learn(THIRD, 600)
    await agent.save()
    assert await restored_ttls(tmp_path) == {THIRD: 10}


async def test_expiries_of_another_boot_do_not_count(agent, tmp_path, monkeypatch) -> None:
    agent.learn(ADDRESS, 600)
    await agent.save()
    monkeypatch.setattr(namefile, "_boot", lambda: "another")
    assert await restored_ttls(tmp_path) == {ADDRESS: 0}


async def test_repeated_responses_do_not_fill_the_disk(agent, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(namefile, "JOURNAL_BYTES", 1000)
    for _ in range(100):
        agent.learn(ADDRESS, 600)
        await agent.save()
    assert sum(path.stat().st_size for path in tmp_path.glob("names-journal/*")) < 2000


@pytest.mark.parametrize(
    ("damaged", "expected"),
    [
        ("names-by-namespace.json", {ADDRESS: 10, SECOND: 20}),
        ("names-expiry.json", {ADDRESS: 0, SECOND: 20}),
        ("names-journal/*", {ADDRESS: 10}),
    ],
)
@pytest.mark.parametrize("content", [b"{", b'{"boot": 1}', b'{"unknown":' + b"[" * 30_000], ids=len)
async def test_a_damaged_file_is_reported_and_the_others_count(
    agent, tmp_path, caplog, damaged, expected, content
) -> None:
    agent.learn(ADDRESS, 600)
    await agent.save()
    agent.learn(SECOND, 1200)
    (path,) = tmp_path.glob(damaged)
    path.write_bytes(content)
    assert await restored_ttls(tmp_path) == expected
    assert str(path) in caplog.text


async def test_an_unwritable_journal_is_reported_once_and_a_snapshot_takes_its_place(
    agent, tmp_path, caplog
) -> None:
    (tmp_path / "names-journal").touch()
    for ttl in (600, 1200):
        agent.learn(ADDRESS, ttl)
        await agent.save()
    assert caplog.text.count("Failed to store the addresses of www.example.com") == 1
    assert await restored_ttls(tmp_path) == {ADDRESS: 20}
