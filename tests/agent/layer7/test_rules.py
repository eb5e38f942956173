"""What a node makes of layer 7 rules that it cannot inspect, and the bounds of those that it can."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from agent.core.policies import wire
from agent.core.suricata.process import SuricataError, check_scripting, close_tenants, find
from agent.core.suricata.settings import EventLog
from agent.core.suricata.signatures import needs_reload, signatures
from agent.datapath.pipeline.client import ConjunctionIds, FlowProgrammer
from agent.features.layer7.engine import Engine
from agent.features.layer7.inspection import MAX_RULES, Inspection, VlanIds
from agent.net.model import Action, L7Protocol, NodeConfig
from tests.agent.policies.support import policy_message
from tests.agent.policies.test_native import ALLOW, EVERYTHING, SERVICE, Node


def message(target: str = "web") -> bytes:
    made = wire.pb.NetworkPolicy.FromString(
        policy_message("p", [{**ALLOW, "name": "api"}], [target], place=(250, 5))
    )
    made.rules[0].l7Protocols.add(http={"path": "/"})
    return made.SerializeToString()


def test_a_rules_id_depends_on_its_name_only_if_an_earlier_rule_matches_the_same() -> None:
    made = wire.pb.NetworkPolicy.FromString(message())
    [before] = wire.policy(made.SerializeToString()).rules
    made.rules.add().CopyFrom(made.rules[0])
    made.rules[0].name, made.rules[0].enableLogging = "renamed", True
    first, second = wire.policy(made.SerializeToString()).rules
    assert (first.name, first.id) == ("renamed", before.id)
    assert second.id != before.id


def test_a_new_name_reloads_only_a_tenant_without_http_connections() -> None:
    http, tls = L7Protocol("http"), L7Protocol("tls", "example.com")
    for allowed, expected in (([http], False), ([http, tls], False), ([tls], True)):
        assert needs_reload(signatures("p", "old", allowed), signatures("p", "new", allowed)) is expected
    loaded = signatures("p", "old", [http, tls])
    assert needs_reload(loaded, signatures("other", "old", [http, tls]))
    assert needs_reload(loaded, signatures("p", "old", [http, L7Protocol("tls", "example.org")]))


async def test_without_the_gate_the_rule_drops_and_says_so() -> None:
    rules, failure = await Node().apply(message())
    assert [(rule.action, rule.layer7) for rule in rules] == [(Action.DROP, ())]
    assert failure == (
        "The layer 7 rule api lets nothing through on this Node: "
        "the agent's feature gate L7NetworkPolicy is off."
    )


async def test_it_is_for_pods_alone() -> None:
    node = Node(EVERYTHING)
    node.targets("service", SERVICE)
    rules, failure = await node.apply(message("service"))
    assert not rules
    assert failure.endswith("layer 7 rules can only be applied to Pods.")


async def test_a_rule_too_many_waits_for_the_end_of_another(tmp_path: Path) -> None:
    node = Node()
    node.reconciler.uninspected = lambda _: ""
    (rule,), _ = await node.apply(message())
    programmer = FlowProgrammer(
        tmp_path / "none", NodeConfig("n", (), (), "gw", "02:00:00:00:00:01", (), 2, 1), tmp_path
    )
    engine, vlans = (
        Engine(
            tmp_path,
            EventLog(tmp_path),
            lambda: asyncio.sleep(0),
            lambda: asyncio.sleep(0, True),
            lambda: None,
        ),
        VlanIds(None),
    )
    inspection = Inspection(programmer, ConjunctionIds(None), vlans, engine)
    for name in (*map(str, range(MAX_RULES)), "last"):
        inspection.follow_rule(name, replace(rule, id=name))
    assert "at most 256 rules" in inspection.trouble("last")
    assert not programmer.flows("layer7/last")
    inspection.follow_rule("0", None)
    assert inspection.trouble("last") is None
    assert programmer.flows("layer7/last")
    assert vlans.get("last") == MAX_RULES + 1, "not the id of the rule that has just ended"


async def test_suricata_6_is_not_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "suricata").write_text("#!/bin/sh\necho This is Suricata version 6.0.10 RELEASE\n")
    (tmp_path / "suricata").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SuricataError, match=r"version 6\.0\.10; install Suricata 8"):
        await find()


async def test_an_outdated_suricata_is_reported_and_one_without_luajit_is_not_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / "suricata").write_text("#!/bin/sh\necho This is Suricata version 7.0.9 RELEASE\n")
    (tmp_path / "suricata").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(SuricataError, match="built without LuaJIT; install Suricata 8"):
        await check_scripting(await find())
    assert "Suricata 7.0.9 lacks security fixes" in caplog.text


@pytest.mark.parametrize(("limit", "left"), [(30, [10, 10, 10]), (25, [10, 10]), (5, [0])])
def test_the_oldest_events_go_first(tmp_path: Path, limit: int, left: list[int]) -> None:
    days = [tmp_path / f"eve-2026-01-0{day}.json" for day in (3, 2, 1)]
    for path in days:
        path.write_bytes(bytes(10))
    EventLog(tmp_path, limit).trim()
    assert {path: path.stat().st_size for path in tmp_path.iterdir()} == dict(zip(days, left, strict=False))


def test_tenants_whose_vlan_id_is_free_lose_their_rule(tmp_path: Path) -> None:
    for vlan in (1, 2):
        (tmp_path / f"antrea-tenant-{vlan}.yaml").touch()
        (tmp_path / f"antrea-l7-networkpolicy-{vlan}.rules").write_text('# policy "p"\n')
    close_tenants(tmp_path, keep={2})
    assert [path.name for path in tmp_path.glob("*.rules")] == ["antrea-l7-networkpolicy-2.rules"]
