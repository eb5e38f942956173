"""Run a NodeLatencyMonitor in a lab, and read node-1's results."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from client.resources import NODE_LATENCY_MONITORS, NODE_LATENCY_STATS
from client.rest import RestClient
from lab.handle import Lab
from tests.support.lab import agent_get

RTT = "lastMeasuredRTTNanoseconds"


@asynccontextmanager
async def monitoring(client: RestClient, interval: int = 1) -> AsyncIterator[None]:
    head = {"apiVersion": NODE_LATENCY_MONITORS.api_version, "kind": "NodeLatencyMonitor"}
    body = {"metadata": {"name": "default"}, "spec": {"pingIntervalSeconds": interval}}
    await client.create(NODE_LATENCY_MONITORS.path(), head | body)
    try:
        yield
    finally:
        await client.request("DELETE", NODE_LATENCY_MONITORS.path("default"))


async def mesh(client: RestClient) -> dict[str, dict[str, list[dict[str, Any]]]]:
    """Return the measured addresses by Node and peer."""
    return {
        item["metadata"]["name"]: {
            peer["nodeName"]: peer["targetIPLatencyStats"] for peer in item.get("peerNodeLatencyStats", ())
        }
        for item in (await client.request("GET", NODE_LATENCY_STATS.path())).json()["items"]
    }


def metrics(lab: Lab) -> dict[str, float]:
    """Return node-1's IPv4 metrics for node-2, without their prefix."""
    pattern = r'^antrea_agent_node_latency_(\w+)\{ip_family="v4",peer_node="node-2"\} (.*)'
    return {
        name: float(value) for name, value in re.findall(pattern, agent_get(lab, "node-1", "/metrics"), re.M)
    }


@contextmanager
def ignoring_pings(lab: Lab, node: str) -> Iterator[None]:
    script = "echo {} >/proc/sys/net/ipv4/icmp_echo_ignore_all"
    lab.run_on_node(node, ["sh", "-c", script.format(1)])
    try:
        yield
    finally:
        lab.run_on_node(node, ["sh", "-c", script.format(0)])
