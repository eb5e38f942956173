"""Local API handlers for the agent's info, Pods and policies (Antrea v2.7)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from agent.core.api.handlers import Handler, HandlerError, Query
from agent.core.interfaces import InterfaceStore
from agent.core.policies.controller import PolicyController
from agent.core.policies.groups import Group, Object
from agent.core.policies.objects import Kind, Policy
from agent.core.policies.wire import group_message
from agent.features.localapi.info import AgentInfo
from agent.net.model import PodInterface
from apis.controlplane.v1beta2 import decode_message
from apis.wildcards import Wildcard
from runtime.features import FeatureGates
from runtime.pace import paced

# The filter's words, as antctl sends them (in any case), and the type in a policy's sourceRef.
POLICY_TYPES = {
    "K8SNP": "K8sNetworkPolicy",
    "ACNP": "AntreaClusterNetworkPolicy",
    "ANNP": "AntreaNetworkPolicy",
    "ANP": "AdminNetworkPolicy",
    "BANP": "BaselineAdminNetworkPolicy",
    "K8SCNP": "K8sClusterNetworkPolicy",
}


class LocalPaths:
    """Handlers that serve the agent's in-memory state."""

    def __init__(
        self,
        info: AgentInfo,
        interfaces: InterfaceStore,
        port_uuid: Callable[[str], str],
        policies: PolicyController,
        gates: FeatureGates,
    ) -> None:
        self._info = info
        self._interfaces = interfaces
        self._port_uuid = port_uuid  # OVSDB's uuid of the port of that name
        self._policies = policies
        self._gates = gates

    @property
    def answers(self) -> Mapping[str, Handler]:
        """The handlers by URL path."""
        return {
            "/agentinfo": self.agent_info,
            "/podinterfaces": self.pod_interfaces,
            "/networkpolicies": self.network_policies,
            "/addressgroups": self.address_groups,
            "/appliedtogroups": self.applied_to_groups,
            "/featuregates": self.feature_gates,
            "/fqdncache": self.fqdn_cache,
        }

    async def agent_info(self, query: Query) -> Any:
        return self._info.document()

    async def feature_gates(self, query: Query) -> Any:
        return [
            {
                "component": "agent",
                "name": gate.name,
                "status": "Enabled" if enabled else "Disabled",
                "version": gate.stage.value,
            }
            for gate, enabled in self._gates.status("A")
        ]

    async def fqdn_cache(self, query: Query) -> Any:
        wanted, now = Wildcard(query.get("domain") or "*"), datetime.now(UTC)
        found: dict[tuple[str, str], dict[str, str]] = {}
        async for name, ip, left in paced(self._policies.cache.namespace_names.entries()):
            if wanted.selects(name):
                end, address = f"{now + timedelta(seconds=left):%Y-%m-%dT%H:%M:%SZ}", str(ip)
                entry = found.setdefault((name, address), {"fqdnName": name, "ipAddress": address})
                entry["expirationTime"] = max(end, entry.get("expirationTime", ""))
        return list(found.values())

    async def pod_interfaces(self, query: Query) -> Any:
        name, namespace = query.get("name", ""), query.get("namespace", "")
        found = [
            self._pod_interface(interface)
            for interface in self._interfaces
            if (not name or interface.pod == name) and (not namespace or interface.namespace == namespace)
        ]
        if name and not found:
            raise HandlerError(
                404, f"the Pod {namespace + '/' if namespace else ''}{name} is not on this Node"
            )
        return found or None  # upstream's empty list is a null

    def _pod_interface(self, interface: PodInterface) -> dict[str, Any]:
        return {
            "name": interface.pod,
            "podNamespace": interface.namespace,
            "interfaceName": interface.name,
            "ips": [str(ip) for ip in interface.ips],
            "mac": interface.mac,
            "portUUID": self._port_uuid(interface.name),
            "ofPort": interface.ofport,
            "containerID": interface.container_id,
        }

    async def network_policies(self, query: Query) -> Any:
        return {"metadata": {}, "items": [_policy_document(policy) for policy in self._selected(query)]}

    def _selected(self, query: Query) -> list[Policy]:
        name, namespace, pod = query.get("name", ""), query.get("namespace", ""), query.get("pod", "")
        source, kind = query.get("source", ""), policy_type(query.get("type", ""))
        policies = list(self._policies.cache.policies.values())
        if name:
            if namespace or pod or source or kind:
                raise HandlerError(400, "with a policy name, none of the other options should be set")
            return [policy for policy in policies if policy.name == name]
        if pod:
            pod_namespace, slash, pod_name = pod.partition("/")
            if not slash or not pod_namespace or not pod_name or "/" in pod_name:
                raise HandlerError(400, "invalid pod option format. Expected format is podNamespace/podName")
            if namespace:
                raise HandlerError(400, "namespace option should not be used with pod option")
            wanted = self._policies.cache.policies_of_pod(pod_namespace, pod_name)
            policies = [policy for policy in policies if policy.name in wanted]
        return [
            policy
            for policy in policies
            if (not namespace or policy.reference.namespace == namespace)
            and (not source or policy.reference.name == source)
            and (not kind or policy.reference.type == kind)
        ]

    async def address_groups(self, query: Query) -> Any:
        return self._groups(Kind.ADDRESS_GROUP, query)

    async def applied_to_groups(self, query: Query) -> Any:
        return self._groups(Kind.APPLIED_TO_GROUP, query)

    def _groups(self, kind: Kind, query: Query) -> Any:
        cache = self._policies.cache
        groups = cache.address_groups if kind is Kind.ADDRESS_GROUP else cache.applied_to_groups
        name = query.get("name", "")
        if name:
            if name not in groups:
                raise HandlerError(404, f"{kind.singular} {name} not found")
            return _group_document(kind, groups[name])
        return {"metadata": {}, "items": [_group_document(kind, group) for group in groups.values()]}


def document_of(kind: Kind, value: Object) -> Any:
    """Convert a cached policy or group to its JSON form in the API."""
    return _policy_document(value) if isinstance(value, Policy) else _group_document(kind, value)


def _group_document(kind: Kind, group: Group) -> Any:
    document = decode_message(kind.singular, group_message(group))
    document["metadata"] = {"name": group.name}  # upstream's agent answers groups by name only
    return document


def _policy_document(policy: Policy) -> Any:
    document = decode_message("NetworkPolicy", policy.raw)
    priority = document.get("priority")
    if isinstance(priority, float) and priority.is_integer():
        document["priority"] = int(priority)  # Go writes 5, not 5.0
    return document


def policy_type(word: str) -> str:
    """Convert a type filter such as ACNP to its sourceRef type ("" for none). Raises HandlerError."""
    if not word:
        return ""
    if word.upper() not in POLICY_TYPES:
        raise HandlerError(400, f"invalid policy type {word!r}: it must be one of {', '.join(POLICY_TYPES)}")
    return POLICY_TYPES[word.upper()]
