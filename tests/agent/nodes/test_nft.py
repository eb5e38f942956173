"""A table of the agent's stays as the agent has made it, whatever others do with nft."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from agent.host import nft
from agent.host.nft import NftError, Table
from runtime import subprocesses
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

CHAINS = """\
  chain ports {
    dnat ip to tcp dport map { 61000 : 10.0.0.1 . 80, 61001 : 10.0.0.2 . 80 }
  }
  chain prerouting {
    type nat hook prerouting priority dstnat - 1; policy accept;
    jump ports
  }
"""


def there(process: int) -> bool:
    return Path(f"/proc/{process}").exists()


@pytest.fixture(scope="module")
def namespace() -> Iterator[Namespace]:
    with Namespace(unique("nft")) as made, inside(made.path):
        yield made


def ruleset(namespace: Namespace) -> str:
    """With handles, which tell whether a rule is the same one as before."""
    return namespace.run("nft", "--handle", "list", "ruleset")


@pytest.mark.parametrize(
    "damage",
    [
        "flush ruleset",
        "delete table inet own",
        "flush table inet own",
        "flush chain inet own ports",
        "add rule inet own ports drop",
    ],
)
def test_damage_is_repaired(namespace: Namespace, damage: str) -> None:
    async def scenario() -> None:
        table = Table("inet own")
        await table.replace(CHAINS)
        before = namespace.run("nft", "list", "table", "inet", "own")
        assert "61001 : 10.0.0.2 . 80" in before
        namespace.run("nft", damage)
        await table.replace(CHAINS)
        assert namespace.run("nft", "list", "table", "inet", "own") == before

    asyncio.run(scenario())


def test_what_is_as_it_should_be_is_left_alone(namespace: Namespace) -> None:
    async def scenario() -> None:
        table = Table("inet own")
        await table.replace(CHAINS)
        before = ruleset(namespace)
        await table.replace(CHAINS)
        assert ruleset(namespace) == before
        await table.remove()
        await table.remove()
        assert "inet own" not in ruleset(namespace)

    asyncio.run(scenario())


def test_refused_rules_change_nothing(namespace: Namespace) -> None:
    async def scenario() -> None:
        table = Table("inet own")
        await table.replace(CHAINS)
        before = ruleset(namespace)
        with pytest.raises(NftError, match="nonsense"):
            await table.replace("  chain ports {\n    nonsense\n  }\n")
        assert ruleset(namespace) == before

    asyncio.run(scenario())


def test_hung_nft_is_killed_and_named_in_the_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    program = tmp_path / "nft"
    program.write_text("#!/bin/sh\nexec sleep 60\n")
    program.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setattr(nft, "TIMEOUT", 0.1)
    pids: list[int] = []
    monkeypatch.setattr(subprocesses, "run", partial(subprocesses.run, started=pids.append))

    async def scenario() -> None:
        table = Table("inet own")
        with pytest.raises(TimeoutError, match="nft has not finished within"):
            await table.change("flush table inet own\n")
        await eventually(lambda: not there(pids[0]), timeout=20)  # before it exits by itself

    asyncio.run(scenario())


def test_a_missing_table_is_empty(namespace: Namespace) -> None:
    table = Table("inet absent")
    assert not asyncio.run(table.exists())
    assert asyncio.run(table.counters()) == []


@pytest.mark.parametrize(
    "stderr",
    [
        "netlink: Error: cache initialization failed: Operation not permitted",
        "nft: error while loading shared libraries: libnftables.so.1: No such file or directory",
        "",
    ],
)
async def test_a_failed_listing_is_an_error(
    stderr: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "nft"
    program.write_text(f"#!/bin/sh\necho '{stderr}' >&2\nexit 1\n")
    program.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    table = Table("inet own")
    for read in (table.exists, table.counters, table.packets_by_comment):
        with pytest.raises(NftError, match=stderr or "inet own exited with status 1"):
            await read()
