"""Kernels and programs that are too old are refused in a sentence, and no others."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.config import load
from agent.core.nodes.requirements import (
    LINUX,
    NFT,
    OPEN_VSWITCH,
    check_packet_filter,
    check_switch,
    is_older,
    missing,
    refusal,
)
from runtime.errors import ConfigurationError
from tests.support.nft import use_as_nft
from tests.support.ovs import Namespace, unique
from tests.support.podnet import inside


@pytest.mark.parametrize(
    ("version", "oldest", "older"),
    [
        ("5.10.0-28-amd64", LINUX, False),
        ("6.1.0+", LINUX, False),
        ("5.15.0-1051-aws", LINUX, False),
        ("5.2.0-rc1", LINUX, False),
        ("6.6.87.2-microsoft-standard-WSL2", LINUX, False),
        ("10.0", LINUX, False),
        ("4.18.0-553.el8_10.x86_64", LINUX, True),
        ("4.19.0-27-amd64", LINUX, True),
        ("5.0.21", LINUX, True),
        ("nftables v1.0.6 (Lester Gooch #5)", NFT, False),
        ("nftables v0.9.3 (Topsy)", NFT, True),
        ("3.1.0", OPEN_VSWITCH, False),
        ("2.17.9-1ubuntu1", OPEN_VSWITCH, False),
        ("2.9.90", OPEN_VSWITCH, True),
        ("", OPEN_VSWITCH, False),
        ("unknown", LINUX, False),
    ],
)
def test_versions_as_distributions_write_them(version: str, oldest: tuple[int, int], older: bool) -> None:
    assert is_older(version, oldest) == older


def test_what_is_too_old_is_named() -> None:
    said = "Error: Could not process rule"
    assert refusal("4.19.0-27-amd64", "nftables v1.0.6", said).startswith("Linux 4.19.0-27-amd64 is too old")
    assert refusal("6.1.0+", "nftables v0.9.3 (Topsy)", said).startswith("nftables v0.9.3 (Topsy) is too old")
    assert refusal("6.1.0+", "nftables v1.0.6", said).startswith("Linux 6.1.0+ refuses rules")
    check_switch("")
    with pytest.raises(ConfigurationError, match=r"Open vSwitch 2\.13\.8 is too old"):
        check_switch("2.13.8")


@pytest.mark.lab
async def test_the_trials_change_nothing_and_agree_with_the_kernel() -> None:
    with Namespace(unique("trial")) as host, inside(host.path):
        state = ("sh", "-c", "nft list ruleset; ip link")
        before, found = host.run(*state), await missing(load(""))
        assert host.run(*state) == before
        lacks = host.run("sh", "-c", "ip link add trial type geneve external || echo CONFIG_GENEVE").split()
    assert all(option in message for option, message in zip(lacks, found, strict=True))


@pytest.mark.parametrize(
    ("failure", "expected"),
    [
        ("kill -SEGV $$", r"^The kernel's abilities could not be tested: nft crashed \(Segm"),
        ("echo Error: Operation not permitted >&2", "could not be tested: .* NET_ADMIN"),
        ("echo Error: Operation not supported >&2", r"^Linux \S+ lacks .*CONFIG_NF_TABLES_INET[^(]*$"),
    ],
)
async def test_the_kernel_is_blamed_only_for_what_it_lacks(
    failure: str, expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_as_nft(f"[ $1 = --version ] && echo v1.0.6 && exit\n{failure}; exit 1", tmp_path, monkeypatch)
    with pytest.raises(ConfigurationError, match=expected):
        await check_packet_filter(egress=True)
