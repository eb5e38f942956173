"""What a node makes of layer 7 rules that it cannot inspect, and the bounds of those that it can."""

from __future__ import annotations

import asyncio
import socket
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.core.policies import wire
from agent.core.suricata.process import SuricataError, check_scripting, close_tenants, find
from agent.core.suricata.settings import SOCKET, EventLog
from agent.datapath.pipeline.client import ConjunctionIds, FlowProgrammer
from agent.features.layer7 import remote, runner
from agent.features.layer7.engine import Engine
from agent.features.layer7.inspection import MAX_RULES, Inspection, VlanIds
from agent.net.model import Action, NodeConfig
from tests.agent.policies.support import policy_message
from tests.agent.policies.test_native import ALLOW, EVERYTHING, SERVICE, Node
from tests.support.virtualtime import takes
from tests.support.waiting import eventually


def message(target: str = "web") -> bytes:
    made = wire.pb.NetworkPolicy.FromString(
        policy_message("p", [{**ALLOW, "name": "api"}], [target], place=(250, 5))
    )
    made.rules[0].l7Protocols.add(http={"path": "/"})
    return made.SerializeToString()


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


@pytest.mark.usefixtures("virtual_time")
async def test_socket_of_deleted_runner_is_removed_after_30_seconds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)  # for a short socket path
    path = tmp_path / runner.SOCKET
    path.parent.mkdir()
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(runner.SOCKET)
    with takes(30):
        assert not await remote.RemoteSuricata(Path("suricata"), tmp_path, tmp_path, 1450).start({})
    assert not path.exists()


@pytest.mark.lab
@pytest.mark.usefixtures("image_suricata")
async def test_after_a_rollback_the_runner_lets_the_agent_start_its_own_suricata(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if b"HAVE_LUAJIT" in await asyncio.to_thread(subprocess.check_output, ["suricata", "--build-info"]):
        pytest.skip("this Suricata can run the scripts of 0.2.0")
    monkeypatch.chdir(tmp_path)  # for a short socket path
    monkeypatch.setattr("agent.core.suricata.process.static_files", lambda: {"inspect.lua": "jit.off()"})
    path = Path(runner.SOCKET)
    agent = remote.RemoteSuricata(Path("suricata"), tmp_path / "logs", tmp_path, 1450)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(runner.Runner(path).run())
        await eventually(path.exists, "the runner listens")
        with pytest.raises(SuricataError, match="too new for this agent"):
            await agent.start({})
        assert not await agent.start({})
        (tmp_path / "suricata" / SOCKET).touch()
        await eventually(path.exists, "the runner listens for the next agent")
        task.cancel()


@pytest.mark.lab
async def test_only_a_valid_request_replaces_the_runners_suricata(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    events: list[str] = []

    @asynccontextmanager
    async def started(*_: object) -> AsyncIterator[SimpleNamespace]:
        events.append("start")
        try:
            yield SimpleNamespace(has_exited=lambda: False)
        finally:
            events.append("stop")

    monkeypatch.chdir(tmp_path)  # for a short socket path
    monkeypatch.setattr("agent.core.suricata.process.started", started)
    agent = remote.RemoteSuricata(Path("suricata"), tmp_path / "logs", tmp_path, 1450)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(runner.Runner(Path(runner.SOCKET)).run())
        await eventually(Path(runner.SOCKET).exists, "the runner listens")
        assert await agent.start({})
        _, silent = await asyncio.open_unix_connection(runner.SOCKET)
        for data in b"", b"{}\n", b"GET / HTTP/1.1\r\n", bytes(70_000):
            reader, writer = await asyncio.open_unix_connection(runner.SOCKET)
            writer.write(data)
            writer.write_eof()
            response = await reader.readline()
            writer.close()
            assert events == ["start"]
            assert b"no valid request" in response
        assert await agent.start({})
        assert events == ["start", "stop", "start"]
        silent.close()
        task.cancel()


def test_tenants_whose_vlan_id_is_free_lose_their_rule(tmp_path: Path) -> None:
    for vlan in (1, 2):
        (tmp_path / f"antrea-tenant-{vlan}.yaml").touch()
        (tmp_path / f"antrea-l7-networkpolicy-{vlan}.rules").write_text('# policy "p"\n')
    close_tenants(tmp_path, keep={2})
    assert [path.name for path in tmp_path.glob("*.rules")] == ["antrea-l7-networkpolicy-2.rules"]
