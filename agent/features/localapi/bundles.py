"""The contents of the agent's support bundle: agent state, OVS state, host networking and logs."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, BinaryIO

import msgspec

from agent.core.policies.cache import RuleCache
from agent.core.policies.groups import Object
from agent.core.policies.objects import Kind
from agent.core.policies.wire import API_VERSION
from agent.features.localapi.info import AgentInfo
from agent.features.localapi.paths import LocalPaths, document_of
from agent.host.nft_netlink import list_tables
from apiserver.diagnostics import archive
from apiserver.diagnostics.bundles import SupportBundles
from runtime import log
from runtime.rotation import old_files

NETWORK = {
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
    """Return the bundle builder. ``bridge`` is the OVS management socket, ``audit`` the audit log."""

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
            "nftables": write_nftables,
            **archive.logs("agent", log.files(), oldest),
            **archive.logs("ovs", _ovs_log_paths(), oldest),
            **archive.logs("networkpolicy", [audit, *old_files(audit)], oldest),
        }

    return SupportBundles("agent", contents)


def write_nftables(file: BinaryIO) -> None:
    """List each table separately, so that one that crashes nft hides no other."""
    try:
        tables = list_tables()
    except OSError as error:
        file.write(f"The tables cannot be listed: {error}\n".encode())
        return
    for family, name in tables:
        if re.fullmatch(r"\w[\w./-]*", name, re.ASCII):  # nft parses its arguments as a script
            archive.output(("nft", "list", "table", family, name))(file)
        else:
            file.write(f"nft cannot name the {family} table {name!a}\n".encode())
            file.flush()


def _ovs_log_paths() -> Iterator[Path]:
    """Yield the possible OVS log paths: in the agent's log directory, or its openvswitch subdirectory."""
    for folder in dict.fromkeys(file.parent for file in log.files()):
        for place in (folder, folder / "openvswitch"):
            yield from (place / f"{name}.log" for name in ("ovs-vswitchd", "ovsdb-server"))


def _json(document: Any) -> archive.Write:
    return archive.text(msgspec.json.format(msgspec.json.encode(document)))


def _list(kind: Kind, objects: list[Object]) -> archive.Write:
    """Return a writer for a JSON list of ``objects``. They are immutable, so a thread may encode them."""
    encoded = (msgspec.json.encode(document_of(kind, each)) for each in objects)
    return archive.listing(f"{kind.singular}List", API_VERSION, encoded)
