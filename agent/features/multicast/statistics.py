"""Serve the Pods' packet counts to antctl, and report group members to the controller."""

from __future__ import annotations

from ipaddress import IPv4Address

from agent.core.api.handlers import HandlerError, Query
from agent.core.context import Agent
from agent.datapath.openflow.codec.descriptions import used_flow_records
from agent.datapath.openflow.connection import OpenFlowError
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.client import ProgrammerError
from agent.datapath.pipeline.cookies import Category
from agent.features.multicast.flows import MulticastFlows
from agent.features.multicast.members import Members
from apis.controlplane.summaries import MULTICAST_PERIOD
from client.errors import ApiError, ConnectionFailed
from client.resources import NODE_STATS_SUMMARIES
from runtime import log
from runtime.health import Severity
from runtime.pace import paced
from runtime.workqueue import ReconcileLoop


class Statistics:
    def __init__(self, agent: Agent, flows: MulticastFlows, members: Members) -> None:
        self._agent = agent
        self._flows = flows
        self._members = members
        self.reports = ReconcileLoop(
            "multicast-groups",
            self._report,
            expected=(ApiError, ConnectionFailed),
            resync=MULTICAST_PERIOD,
            debounce=1.0,
            log_level=log.V(1),
            severity=Severity.WARNING,
        )
        agent.policies.on_state(self.reports.trigger_now)

    async def pod_statistics(self, query: Query) -> list[dict[str, str]]:
        name, namespace = query.get("name", ""), query.get("namespace", "")
        if name and not namespace:
            raise HandlerError(503, "name option should be used with namespace option")
        pods = {
            pod.key: pod
            for pod in self._agent.interfaces
            if pod.ofport > 0 and name in ("", pod.pod) and namespace in ("", pod.namespace)
        }
        if name and not pods:
            raise HandlerError(404, f"there is no Pod {namespace}/{name} on this Node")
        packets = await self._packets_by_flow()
        rows = []
        for (namespace, name), pod in sorted(pods.items()):
            inbound, outbound = (str(packets.get(flow.key, 0)) for flow in self._flows.counters(pod))
            rows.append({"name": name, "podNamespace": namespace, "inbound": inbound, "outbound": outbound})
        return rows

    async def _packets_by_flow(self) -> dict[bytes, int]:
        try:
            return {
                record.flow.key: record.packets
                for table in (t.MULTICAST_INGRESS_POD_METRIC, t.MULTICAST_EGRESS_POD_METRIC)
                for part in await self._agent.switch.programmer.describe(table, Category.MULTICAST)
                for record in used_flow_records(part)
            }
        except (OpenFlowError, ProgrammerError) as error:
            raise HandlerError(503, f"failed to read the counters from Open vSwitch: {error}") from error

    async def _report(self) -> None:
        groups = []
        async for group, names in paced(list(self._members.by_group.items())):
            pods = filter(None, map(self._agent.interfaces.get, names))
            references = [{"name": pod.pod, "namespace": pod.namespace} for pod in pods]
            groups.append({"group": str(IPv4Address(group)), "pods": references})
        summary = {
            "apiVersion": NODE_STATS_SUMMARIES.api_version,
            "kind": "NodeStatsSummary",
            "metadata": {"name": self._agent.node.name},
            "multicast": groups,
        }
        client = await self._agent.controller.current()
        await client.create(NODE_STATS_SUMMARIES.path(), summary)
