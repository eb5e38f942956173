"""Kernels and programs that are too old are refused in a sentence, and no others."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from agent.core.nodes.requirements import (
    LINUX,
    NFT,
    OPEN_VSWITCH,
    check_packet_filter,
    check_switch,
    is_older,
    refusal,
)
from runtime.errors import ConfigurationError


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
async def test_the_rules_are_tried(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    await check_packet_filter(egress=True)
    program = tmp_path / "nft"
    program.write_text(
        "#!/bin/sh\n[ $1 = --version ] && echo 'nftables v1.0.6' && exit\necho no NAT >&2; exit 1\n"
    )
    program.chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    with pytest.raises(ConfigurationError, match=f"Linux {os.uname().release} refuses .* no NAT"):
        await check_packet_filter(egress=False)
