"""Report the agent's state at ``/agentinfo`` and in its AntreaAgentInfo object."""

from __future__ import annotations

import base64
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from typing import Any

import msgspec

from agent.core.interfaces import InterfaceStore
from agent.core.policies.controller import PolicyController
from agent.core.providers import ConnectivityProvider, PathMTUProvider
from agent.host.localaddresses import LocalAddresses
from agent.net.model import NodeConfig
from apis.antrea import connectivity, packetpath, pathmtu, sourcenat
from apis.antrea.agentinfos import AgentCondition
from apis.antrea.health import ENCRYPTION, of_conditions
from client import healthreport
from client.overwrite import keep_updated, overwrite
from client.resources import AGENT_INFOS
from client.rest import RestClient
from runtime import health, version
from runtime.clustersize import period_factor

PERIOD = 60.0  # seconds between heartbeats
SOON = 2.0  # seconds between checks for changes
RETRY = 5.0


class Sources(msgspec.Struct, frozen=True):
    """The inputs from which ``AgentInfo`` is built."""

    node: NodeConfig
    pod_name: str
    namespace: str
    bridge: str
    api_port: int
    transport: Mapping[str, Any]  # from ``transport_info``
    interfaces: InterfaceStore
    policies: PolicyController
    ovs_version: Callable[[], str]  # empty if unknown
    flow_counts: Callable[[], dict[str, int]]
    openflow_connected: Callable[[], bool]
    node_ports: range = range(0)  # of NodePortLocal; none where it is off
    conditions: Sequence[Callable[[], dict[str, str]]] = ()  # of features, without the time


class AgentInfo:
    """The present state of the process as the fields of an AntreaAgentInfo."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources

    def document(self, *, flows: bool = True) -> dict[str, Any]:
        """Return the ``/agentinfo`` response in upstream's field order. ``flows`` adds costly flow counts."""
        s = self._sources
        document: dict[str, Any] = {"version": version.FULL, "podRef": {}}
        if s.pod_name:
            document["podRef"] = {"kind": "Pod", "namespace": s.namespace, "name": s.pod_name}
        document["nodeRef"] = {"kind": "ExternalNode" if s.node.external else "Node", "name": s.node.name}
        document["nodeSubnets"] = [str(cidr) for cidr in s.node.pod_cidrs]
        ovs = {"version": s.ovs_version(), "bridgeName": s.bridge, "flowTable": flows and s.flow_counts()}
        document["ovsInfo"] = {key: value for key, value in ovs.items() if value}
        cache = s.policies.cache
        numbers = {
            "networkPolicyNum": len(cache.policies),
            "addressGroupNum": len(cache.address_groups),
            "appliedToGroupNum": len(cache.applied_to_groups),
        }
        document["networkPolicyControllerInfo"] = {key: value for key, value in numbers.items() if value}
        if len(s.interfaces):
            document["localPodNum"] = len(s.interfaces)
        document["agentConditions"] = self.conditions()
        document["apiPort"] = s.api_port
        if s.node_ports:
            document["nodePortLocalPortRange"] = f"{s.node_ports[0]}-{s.node_ports[-1]}"
        device = dict(s.transport)
        document["networkInfo"] = {
            **{
                key: device.pop(key)
                for key in ("transportInterface", "transportInterfaceMTU")
                if key in device
            },
            "podMTU": s.node.mtu,
            **device,
        }
        return document

    def conditions(self) -> list[dict[str, str]]:
        now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        by_type = self._checked()
        if by_type[AgentCondition.HEALTHY]["status"] == "True":  # it covers the failures without a condition
            covered = {each.component for each in of_conditions(by_type.values())}
            others = (each for each in healthreport.current() if each.component not in covered)
            by_type[AgentCondition.HEALTHY] |= healthreport.healthy(others)
        return [{**each, "lastHeartbeatTime": now} for each in by_type.values()]

    def findings(self) -> list[health.Finding]:
        """Return a finding for each condition that is not true. Encryption reports its own."""
        return [
            health.Finding(each.component, each.cause, each.remedy)
            for each in of_conditions(self._checked().values())
            if each.component != ENCRYPTION
        ]

    def _checked(self) -> dict[str, dict[str, str]]:
        s = self._sources
        states: dict[str, object] = {
            AgentCondition.HEALTHY: True,
            AgentCondition.CONTROLLER: s.policies.connected,
            AgentCondition.OVSDB: True,  # unless the probe of ovsdb-server reports otherwise
            AgentCondition.OPENFLOW: s.openflow_connected(),
        }
        by_type = {name: {"type": name, "status": str(bool(up))} for name, up in states.items()}
        return by_type | {each["type"]: each for each in (condition() for condition in s.conditions) if each}

    def fingerprint(self, nodes: int = 1) -> str:
        """Return a string for change detection, which ignores heartbeat times and flow counts.

        With many ``nodes`` it also ignores Pod and policy counts, or one policy would make every agent write.
        """
        document = self.document(flows=False)
        if period_factor(nodes) > 1:
            document.pop("localPodNum", None)
            del document["networkPolicyControllerInfo"]
        document["agentConditions"] = [{**c, "lastHeartbeatTime": ""} for c in document["agentConditions"]]
        return repr(document)


class InfoWriter:
    """Keeps this Node's AntreaAgentInfo up to date.

    If the CRD is missing (404), it retries at long intervals, because the CRD may be installed later.
    """

    def __init__(
        self,
        client: RestClient,
        info: AgentInfo,
        node: str,
        ca: Callable[[], bytes],
        nat: sourcenat.SourceNAT,
        path: packetpath.PacketPath | None = None,
        mtu: PathMTUProvider | None = None,
        local: LocalAddresses | None = None,
        probes: ConnectivityProvider | None = None,
    ) -> None:
        self._client = client
        self._info = info
        self._node = node
        self._nat, self._path, self._mtu, self._local = nat, path, mtu, local
        self._probes = probes
        self._ca = ca  # PEM of the local API's certificate

    async def run(self) -> None:
        """Write the object on changes and every PERIOD, until cancelled."""
        await keep_updated(
            "agent-info", self._write, self._fingerprint, poll=SOON, heartbeat=PERIOD, retry=RETRY
        )

    def _annotations(self) -> dict[str, str]:
        values: dict[str, msgspec.Struct] = {sourcenat.ANNOTATION: self._nat}
        if self._path is not None:
            ips = sorted(map(str, self._local.assigned)) if self._local else []
            values[packetpath.ANNOTATION] = msgspec.structs.replace(
                self._path, host_addresses=tuple(ips[: packetpath.MAX_HOST_ADDRESSES])
            )
        if self._mtu is not None:
            values[pathmtu.ANNOTATION] = self._mtu.mtu_report()
        if self._probes is not None:
            values[connectivity.ANNOTATION] = self._probes.connectivity_report()
        encoded = {key: msgspec.json.encode(value).decode() for key, value in values.items()}
        return encoded | healthreport.annotation(healthreport.current())

    def _fingerprint(self) -> str:
        return self._info.fingerprint(self._client.cluster_size()) + repr((self._annotations(), self._ca()))

    async def _write(self) -> None:
        document = {
            "apiVersion": AGENT_INFOS.api_version,
            "kind": "AntreaAgentInfo",
            "metadata": {"name": self._node, "annotations": self._annotations()},
            **self._info.document(),
            "apiCABundle": base64.b64encode(self._ca()).decode(),
        }
        await overwrite(self._client, AGENT_INFOS, document)
