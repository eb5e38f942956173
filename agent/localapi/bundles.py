"""What the agent's support bundle holds: what it was told and knows, what is in Open vSwitch and in the
node's network, the logs of both."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from agent.info import AgentInfo
from agent.localapi.paths import LocalPaths, document_of
from agent.policies.cache import RuleCache
from agent.policies.groups import Object
from agent.policies.objects import Kind
from agent.policies.wire import API_VERSION
from apiserver.diagnostics import archive
from apiserver.diagnostics.bundles import SupportBundles
from runtime import log
from runtime.rotation import old_files

# The host's side; nft also shows what others have set with iptables, unless they use its legacy form.
NETWORK = {
    "nftables": ("nft list ruleset",),
    "link": ("ip -details -statistics link",),
    "address": ("ip address",),
    "rule": ("ip -4 rule", "ip -6 rule"),
    "route": ("ip -4 route", "ip -6 route"),
    "route-table-all": ("ip -4 route show table all", "ip -6 route show table all"),
}
SWITCH = {"flows": "dump-flows", "groups": "dump-groups", "ovsports": "dump-ports-desc"}


def support_bundles(
    info: AgentInfo, paths: LocalPaths, cache: RuleCache, bridge: Path, audit: Path
) -> SupportBundles:
    """``bridge``: its management socket; ``audit``: the log of what policies decide."""

    async def contents(oldest: float) -> archive.Members:
        return {
            "agentinfo": _json(info.document()),
            "podinterfaces": _json(await paths.pod_interfaces({})),
            **{kind.value: _list(kind, list(cache.objects(kind).values())) for kind in Kind},
            **{
                name: archive.output(("ovs-ofctl", "-O", "OpenFlow15", "--names", command, f"unix:{bridge}"))
                for name, command in SWITCH.items()
            },
            **{
                name: archive.output(*(command.split() for command in commands))
                for name, commands in NETWORK.items()
            },
            **archive.logs("agent", log.files(), oldest),
            **archive.logs("ovs", _logs_of_the_switch(), oldest),
            **archive.logs("networkpolicy", [audit, *old_files(audit)], oldest),
        }

    return SupportBundles("agent", contents)


def _logs_of_the_switch() -> Iterator[Path]:
    """Beside the agent's own, or a folder below: so the containers of its Pod share the node's directory."""
    for folder in dict.fromkeys(file.parent for file in log.files()):
        for place in (folder, folder / "openvswitch"):
            yield from (place / f"{name}.log" for name in ("ovs-vswitchd", "ovsdb-server"))


def _json(document: Any) -> archive.Write:
    return archive.text(msgspec.json.format(msgspec.json.encode(document)))


def _list(kind: Kind, objects: list[Object]) -> archive.Write:
    """The objects do not change, so the thread may turn them into text."""
    encoded = (msgspec.json.encode(document_of(kind, each)) for each in objects)
    return archive.listing(f"{kind.singular}List", API_VERSION, encoded)
