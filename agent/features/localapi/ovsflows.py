"""``/ovsflows``: dump the OVS flows, optionally filtered by Pod, Service, policy or table.

The lines come from ovs-ofctl, with counters and durations. Filters compare them with the programmer's
declared flows by table, priority and match.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any

from agent.core.api.handlers import HandlerError, Query
from agent.core.interfaces import InterfaceStore
from agent.core.policies.controller import PolicyController
from agent.core.policies.objects import Policy
from agent.core.policies.wire import rule_of
from agent.datapath.openflow.codec.errors import CodecError
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline.client import PolicyFlows
from agent.datapath.pipeline.policy_flows import ServiceGroups
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.localapi.paths import policy_type
from agent.net.model import Address, OFPort
from runtime import log, subprocesses

logger = log.get(__name__)

TIMEOUT = 10.0  # seconds for ovs-ofctl
CLUSTER_SCOPED = (
    "AntreaClusterNetworkPolicy",
    "AdminNetworkPolicy",
    "BaselineAdminNetworkPolicy",
    "K8sClusterNetworkPolicy",
)

_TABLE = re.compile(r"\btable=(\"[^\"]*\"|[^, ]+)")
_MATCH = re.compile(r"\b(priority=\d+[^ ]*)")
_PORT_NAME = re.compile(r"\bin_port=(\"[^\"]*\"|[^, ]+)")

Key = tuple[str, str]  # (table, priority and match)


class OVSFlows:
    def __init__(
        self,
        bridge: str,
        socket: Path,
        programmer: FlowProgrammer,
        interfaces: InterfaceStore,
        policies: PolicyController,
        policy_flows: PolicyFlows,
        port_names: Callable[[], dict[str, int]],
        services: ServiceGroups | None = None,
    ) -> None:
        """Create the ``/ovsflows`` handler. ``services`` is None if AntreaProxy is disabled."""
        self._bridge = bridge
        self._socket = socket  # the bridge's management socket
        self._programmer = programmer
        self._interfaces = interfaces
        self._policies = policies
        self._policy_flows = policy_flows
        self._services = services
        self._port_names = port_names  # all ports of the bridge and their numbers

    async def answer(self, query: Query) -> Any:
        """Return the flows that ``query`` selects, with upstream's precedence. Raises HandlerError."""
        namespace = query.get("namespace", "")
        if "table-names-only" in query:
            return [{"flow": name} for name in sorted(self._programmer.layout.names.values())]
        if pod := query.get("pod", ""):
            return self._chosen(await self._dump(), self._pod_flows(pod, namespace))
        if service := query.get("service", ""):
            return await self._service(service, namespace)
        if policy := query.get("networkpolicy", ""):
            found = self._policy(policy, namespace, policy_type(query.get("type", "")))
            if isolated := query.get("isolated", ""):
                flows = self._isolation(found, isolated, query.get("direction", ""))
            else:
                flows = self._rule_flows(found, query.get("rule", ""))
            return self._chosen(await self._dump(), flows)
        if tables := query.get("table", ""):
            names = self._tables(tables)
            return [_entry(line) for line in await self._dump() if _table_of(line) in names]
        if groups := query.get("groups", ""):
            return await self._groups(groups)
        if namespace:
            raise HandlerError(400, "unsupported parameter combination")
        return [_entry(line) for line in await self._dump()]

    def _pod_flows(self, pod: str, namespace: str) -> list[Flow]:
        if not namespace:
            raise HandlerError(400, "namespace must be provided")
        interfaces = self._interfaces.for_pod(namespace, pod)
        if not interfaces:
            raise HandlerError(404, f"Pod {namespace}/{pod} not found")
        return [flow for interface in interfaces for flow in self._programmer.flows(f"pod/{interface.name}")]

    async def _service(self, name: str, namespace: str) -> list[dict[str, str]]:
        """Return a Service's flows, including those of its endpoints, followed by its groups."""
        if not namespace:
            raise HandlerError(400, "namespace must be provided")
        if self._services is None:
            raise HandlerError(503, "AntreaProxy is not enabled")
        declared = self._services.declared(namespace, name)
        if declared is None:
            raise HandlerError(404, f"Service {namespace}/{name} is not balanced on this Node")
        flows, groups = declared
        return self._chosen(await self._dump(), flows) + await self._groups(",".join(map(str, groups)))

    def _policy(self, name: str, namespace: str, kind: str) -> Policy:
        if kind in CLUSTER_SCOPED and namespace:
            raise HandlerError(400, "policy Namespace should not be provided for cluster-scoped policy types")
        if kind and kind not in CLUSTER_SCOPED and not namespace:
            raise HandlerError(400, "policy Namespace must be provided for namespaced policy types")
        found = [
            policy
            for policy in self._policies.cache.policies.values()
            if policy.reference.name == name
            and policy.reference.namespace == namespace
            and (not kind or policy.reference.type == kind)
        ]
        if not found:
            raise HandlerError(404, f"NetworkPolicy {namespace + '/' if namespace else ''}{name} not found")
        if len(found) > 1:
            raise HandlerError(400, f"{len(found)} policies are named {name}: name the type as well")
        return found[0]

    def _rule_flows(self, policy: Policy, name: str) -> list[Flow]:
        """Return a policy's flows. ``name`` selects one rule, by name or by position (``ingress[0]``)."""
        chosen = {rule.id for rule in policy.rules if name in ("", rule.name, rule.place)}
        if name and not chosen:
            raise HandlerError(404, f"{policy.reference} has no rule {name}")
        return [
            flow
            for rule in self._policies.reconciler.installed
            if rule_of(rule.id) in chosen
            for flow in self._programmer.flows(f"rule/{rule.id}")
        ]

    def _isolation(self, policy: Policy, pod: str, direction: str) -> list[Flow]:
        """Return the default-drop flows with which a policy isolates a Pod in ``direction`` (In or Out)."""
        interfaces = self._interfaces.for_pod(*pod.partition("/")[::2])
        if not interfaces:
            raise HandlerError(404, f"Pod {pod} not found")
        addresses = {OFPort(interface.ofport) for interface in interfaces}
        ends = frozenset[Address](addresses.union(*(interface.ips for interface in interfaces)))
        return [
            flow
            for rule in self._policies.reconciler.installed
            if rule.policy == policy.reference and rule.direction.value == direction
            for flow in self._policy_flows.isolation(rule, ends)
        ]

    def _tables(self, words: str) -> set[str]:
        names = self._programmer.layout.names
        chosen = set()
        for word in words.split(","):
            if word.isdecimal() and int(word) in names:
                chosen.add(names[int(word)])
            elif word in names.values():
                chosen.add(word)
            else:
                raise HandlerError(400, "invalid table name or number")
        return chosen

    def _chosen(self, lines: Iterable[str], flows: Iterable[Flow]) -> list[dict[str, str]]:
        """Return the dump lines that correspond to ``flows``."""
        wanted = {key for flow in flows if (key := self._key_of(flow)) is not None}
        numbers = self._port_names()
        return [_entry(line) for line in lines if _key(line, numbers) in wanted]

    def _key_of(self, flow: Flow) -> Key | None:
        try:
            return _key(flow.format(self._programmer.layout.names), {})
        except CodecError as error:
            logger.warning("A flow cannot be printed: %s", error)
            return None

    async def _dump(self) -> list[str]:
        return await self._ofctl("dump-flows")

    async def _groups(self, words: str) -> list[dict[str, str]]:
        if words != "all" and not all(word.isdecimal() for word in words.split(",")):
            raise HandlerError(400, "invalid group ID")
        lines = await self._ofctl("dump-groups")
        if words == "all":
            return [_entry(line) for line in lines]
        wanted = set(words.split(","))
        chosen = [line for line in lines if line.partition("group_id=")[2].partition(",")[0] in wanted]
        if not chosen:
            raise HandlerError(404, f"group {words} not found")
        return [_entry(line) for line in chosen]

    async def _ofctl(self, command: str) -> list[str]:
        """Run an ovs-ofctl command and return its output lines without headers. Raises HandlerError."""
        argv = ["ovs-ofctl", "-O", "OpenFlow15", "--names", command, f"unix:{self._socket}"]
        try:
            process = await subprocesses.run(argv, timeout=TIMEOUT)
        except TimeoutError as error:
            logger.error("ovs-ofctl %s %s did not end within %.0f s", command, self._bridge, TIMEOUT)
            raise HandlerError(500, "OVS flow dumping failed") from error
        except OSError as error:
            logger.error("ovs-ofctl cannot be started: %s", error)
            raise HandlerError(500, "OVS flow dumping failed") from error
        if process.returncode:
            logger.error(
                "ovs-ofctl %s %s: %s", command, self._bridge, process.stderr.decode(errors="replace").strip()
            )
            raise HandlerError(500, "OVS flow dumping failed")
        lines = map(str.strip, process.stdout.decode(errors="replace").splitlines())
        return [line for line in lines if line and "OFPST_" not in line]


def _entry(line: str) -> dict[str, str]:
    return {"flow": line}


def _table_of(line: str) -> str:
    found = _TABLE.search(line)
    return found[1].strip('"') if found else ""


def _key(line: str, numbers: dict[str, int]) -> Key:
    """Return a dump line's table, priority and match, with port names replaced by numbers."""

    def numbered(found: re.Match[str]) -> str:
        name = found[1].strip('"')
        return f"in_port={numbers.get(name, name)}"

    match = _MATCH.search(line.partition(" actions=")[0])
    return _table_of(line), _PORT_NAME.sub(numbered, match[1]) if match else ""
