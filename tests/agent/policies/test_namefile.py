"""Addresses of domain names outlive the agent, so that pods which remember an answer can go on."""

from __future__ import annotations

import ipaddress
from pathlib import Path

import pytest

from agent.core.policies import wire
from agent.core.policies.controller import PolicyController
from agent.core.policies.namefile import NameFile
from agent.core.policies.objects import Kind
from agent.core.policies.stream import Put
from client.rest import RestClient
from runtime.tasks import Supervisor
from tests.agent.policies.support import Datapath, group_message, pod_interface, policy_message, store_of
from tests.support.waiting import eventually

ADDRESS = ipaddress.ip_address("192.0.2.1")


class Agent:
    def __init__(self, directory: Path) -> None:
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
        )


@pytest.mark.parametrize("older_release", [False, True])
@pytest.mark.usefixtures("virtual_time")
async def test_restarted_agent_restores_saved_fqdn_addresses(tmp_path: Path, older_release: bool) -> None:
    group = group_message(Kind.APPLIED_TO_GROUP, "web", [{"pod": ("ns", "web")}])
    policy = policy_message("p", [{"direction": "Out", "fqdns": ["*.example.com"]}], ["web"], place=(250, 5))
    first, supervisor = Agent(tmp_path), Supervisor()
    first.policies.start(supervisor)
    await first.policies.apply(
        [
            Put(Kind.APPLIED_TO_GROUP, wire.group(Kind.APPLIED_TO_GROUP, group), group),
            Put(Kind.NETWORK_POLICY, wire.policy(policy), policy),
        ]
    )
    await first.policies.reconciler.stage()
    first.policies.note_names(
        first.policies.cache.namespace_names.learn("ns", "www.example.com", {ADDRESS: 60})
    )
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
