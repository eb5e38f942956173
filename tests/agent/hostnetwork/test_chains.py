"""Removing another program's iptables chains and IP sets."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agent.host import ipsets
from agent.host.firewall.chains import remove_chains
from tests.agent.hostnetwork.network import create_ipsets, shell
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

PROGRAMS = [f"{family}tables-{backend} -w" for family in ("ip", "ip6") for backend in ("nft", "legacy")]


@pytest.fixture
def node() -> Iterator[Namespace]:
    with Namespace(unique("chains")) as namespace:
        yield namespace


def iptables(node: Namespace, *commands: str) -> str:
    prefixes = [f"{program} -t {table}" for program in PROGRAMS for table in ("raw", "nat", "filter")]
    return shell(node, "\n".join(f"{prefix} {command}" for prefix in prefixes for command in commands))


def test_chains_and_jumps_are_removed_from_every_back_end(node: Namespace) -> None:
    iptables(node, "-N KEPT", "-A OUTPUT -j KEPT", "-A KEPT -m comment --comment 'not -j OLD-A' -j RETURN")
    before = iptables(node, "-S")
    jump = """-A OUTPUT -p tcp --dport 80 -m comment --comment 'a "quoted" word' -j OLD-A"""
    iptables(node, "-N OLD-A", "-N OLD-B", jump, jump, "-A OLD-A -j OLD-B", "-A KEPT -g OLD-B")
    with inside(node.path):
        remove_chains(lambda table, chain: table == "nat" and chain != "KEPT")
        assert iptables(node, "-S").count("-N OLD-A") == 2 * len(PROGRAMS)
        remove_chains(lambda _, chain: chain != "KEPT")
    assert iptables(node, "-S") == before


def test_removal_creates_no_tables(node: Namespace) -> None:
    with inside(node.path):
        remove_chains(lambda *_: True)
    assert shell(node, "cat /proc/net/ip*_tables_names || true; nft list tables") == ""


def test_table_that_iptables_cannot_read_is_an_error(node: Namespace) -> None:
    node.run("nft", "table ip nat { chain OLD { ct mark set numgen inc mod 2; }; }")
    with inside(node.path), pytest.raises(OSError, match="iptables-nft"):
        remove_chains(lambda *_: True)


def test_ipsets_are_destroyed_once_no_rule_uses_them(
    node: Namespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_ipsets(node.path, "OLD-A", "OLD-B", "KEPT")
    shell(node, "iptables-nft -N OLD; iptables-nft -A OLD -m set --match-set OLD-A dst")
    with inside(node.path):
        with monkeypatch.context() as patch, pytest.raises(OSError, match="IP sets OLD-A: delete the rules"):
            patch.setattr(ipsets, "RELEASE_TIMEOUT", 0)
            ipsets.remove_ipsets("OLD-")
        remove_chains(lambda *_: True)
        ipsets.remove_ipsets("OLD-")
        assert ipsets.find_ipsets("") == ["KEPT"]
