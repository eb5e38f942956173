"""Build a Node's NodeLatencyStats."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from agent.features.nodelatency.prober import Target
from apis.meta.convert import time_text
from client.resources import NODE_LATENCY_STATS
from runtime.pace import paced


async def build_report(node: str, targets: Iterable[Target]) -> dict[str, Any]:
    """Return the object to create. ``apis.stats.latency`` describes how it shows an unreachable address."""
    peers: dict[str, list[dict[str, object]]] = {}
    async for target in paced(targets):
        if target.reachable is None:
            continue
        entry: dict[str, object] = {
            "targetIP": target.address,
            "lastSendTime": time_text(target.sent_at // 10**9),
        }
        if target.received_at:
            entry["lastRecvTime"] = time_text(target.received_at // 10**9)
        if target.reachable:
            entry["lastMeasuredRTTNanoseconds"] = target.rtt
        peers.setdefault(target.node, []).append(entry)
    return {
        "apiVersion": NODE_LATENCY_STATS.api_version,
        "kind": "NodeLatencyStats",
        "metadata": {"name": node},
        "peerNodeLatencyStats": [
            {"nodeName": name, "targetIPLatencyStats": peers[name]} for name in sorted(peers)
        ],
    }
