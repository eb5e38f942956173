"""Close the machine's interface from the boot until the agent has redirected it (antrea-agent-boot.service).

Policies need Open vSwitch and the agent, which start after the network. Until then, only the traffic that
bypasses policies passes. The unit runs this module, and loads no saved file: after a rollback to an agent
that would never delete the table, the unit fails and the interface stays open.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from pathlib import Path

import click
import msgspec

from agent import config
from agent.config.externalnode import BypassRule
from agent.features.externalnode.redirect import BOOT_TABLE, DHCP, LINK_UPKEEP, TABLE, check_name
from agent.host.nft import NftError, Table
from agent.host.nft_drops import drop
from apis.antrea.drops import DropReason
from runtime.errors import ConfigurationError

STATE_FILE = "external-node.json"  # in the run directory
_HOOKS = {"ingress": ("prerouting", "iifname", "saddr"), "egress": ("postrouting", "oifname", "daddr")}


class _State(msgspec.Struct):
    device: str = ""


def chains(device: str, bypass: Iterable[BypassRule]) -> str:
    """Return the chains of the table. Unlike the redirect's, they can exist before the device does."""
    check_name(device)
    text = ""
    for direction, (hook, interface, side) in _HOOKS.items():
        passing = [
            f'{interface} != "{device}"',
            "ct state established,related",
            *LINK_UPKEEP,
            DHCP[direction],
        ]
        passing += [_match(rule, side) for rule in bypass if rule.direction == direction]
        lines = [
            f"type filter hook {hook} priority mangle; policy accept;",
            *(f"{match} accept" for match in passing),
            drop(DropReason.POLICIES_UNKNOWN),
        ]
        text += f"  chain {direction} {{\n" + "".join(f"    {line}\n" for line in lines) + "  }\n"
    return text


def _match(rule: BypassRule, side: str) -> str:
    family, icmp = ("ip", "icmp") if rule.network.version == 4 else ("ip6", "ipv6-icmp")
    others = {"ip": "", "icmp": f" meta l4proto {icmp}"}
    return f"{family} {side} {rule.network}" + others.get(
        rule.protocol, f" {rule.protocol} dport {rule.port}"
    )


async def _close(device: str, bypass: list[BypassRule]) -> str:
    if await Table(TABLE).exists():
        return "antrea-agent already enforces policies."
    await Table(BOOT_TABLE).replace(chains(device, bypass))
    return f"Until antrea-agent has started, {device} passes only the traffic that bypasses policies."


@click.command(context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--config", "path", required=True, help="the agent's configuration file")
def main(path: str) -> None:
    """Block the traffic that needs policies, until antrea-agent enforces them."""
    try:
        settings = config.load(path, strict=False)
        if device := _last_device(settings.run_dir / STATE_FILE):
            click.echo(asyncio.run(_close(device, settings.config.external_node.policy_bypass_rules)))
        else:
            click.echo("antrea-agent has not enforced policies on any interface.")
    except (ConfigurationError, NftError, OSError, msgspec.DecodeError) as error:
        raise click.ClickException(f"the interface stays open until antrea-agent starts: {error}") from error


def _last_device(path: Path) -> str:
    return msgspec.json.decode(path.read_bytes(), type=_State).device if path.exists() else ""


if __name__ == "__main__":
    main()
