"""Cache the cluster state that ConnectionReviews need and the policy computation does not keep."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from ipaddress import ip_address

from apis.antrea.tiers import Tier
from apis.kubernetes.core import Node
from apis.kubernetes.networking import NetworkPolicy
from apis.kubernetes.services import Service
from apis.labels import from_label_selector
from client.resources import NETWORK_POLICIES, NODES, SERVICES, TIERS
from computation.pods import Endpoint
from controller.core.informers.inputs import Key
from controller.core.informers.tables import Table
from controller.core.informers.watches import Watches


def canonical(address: str) -> str:
    """Return the one spelling of an IPv6 address that is used for comparison. Other text is unchanged."""
    try:
        return str(ip_address(address)) if ":" in address else address
    except ValueError:
        return address


class Services(Table[Service]):
    """All Services, indexed by address, load balancer host name and NodePort."""

    def __init__(self) -> None:
        super().__init__(SERVICES, "Service", Service, lambda service: service)
        self._index: dict[str | int, list[Key]] = {}
        self.on_change: Callable[[Service | None, Service | None], None] = lambda old, new: None

    @property
    def listed(self) -> bool:
        """Whether the Service cache is synced. Always true if no watch feeds it."""
        return self._reflector is None or super().listed

    def changed(self, key: Key, old: Service | None, new: Service | None) -> None:
        for entry in _index_entries(old):
            self._index[entry].remove(key)
            if not self._index[entry]:
                del self._index[entry]
        for entry in _index_entries(new):
            self._index.setdefault(entry, []).append(key)
        self.on_change(old, new)

    def at(self, address_or_node_port: str | int) -> list[Service]:
        """Return the Services at an address or NodePort. Raises StatusError (503) until synced."""
        objects = self.objects
        return [objects[key] for key in self._index.get(address_or_node_port, ())]


def _index_entries(service: Service | None) -> set[str | int]:
    if service is None:
        return set()
    addresses = [*service.cluster_ips, *(service.spec.external_ips or ())]
    addresses += [each.ip or each.hostname for each in service.status.load_balancer.ingress or ()]
    node_ports = [port.node_port for port in service.spec.ports or () if port.node_port]
    return {*map(canonical, addresses), *node_ports}


class Inventory:
    def __init__(self) -> None:
        self.services = Services()
        self.nodes: dict[str, Node] = {}
        self.tiers: dict[str, int] = {}
        self._node_addresses: dict[str, str] = {}
        self._with_ignored_section: dict[str, dict[str, NetworkPolicy]] = {}

    def follow(self, watches: Watches) -> None:
        watches.add(self.services)
        watches.also(NODES, self._set_node)
        watches.also(TIERS, self._set_tier)
        watches.also(NETWORK_POLICIES, self._set_policy)

    def node_at(self, address: str) -> str:
        """Return the name of the Node that lists the address in its status, or an empty string."""
        return self._node_addresses.get(address, "")

    def ignored_sections(self, pod: Endpoint, section: str) -> Iterator[str]:
        """Yield a warning for each policy of the Pod whose ``section`` is missing from its policyTypes."""
        namespace = pod.label_set.namespace.name
        for name, policy in sorted(self._with_ignored_section.get(namespace, {}).items()):
            selector = from_label_selector(policy.spec.pod_selector)
            assert selector is not None
            if _ignored_section(policy) == section and selector.matches(pod.label_set.labels):
                yield (
                    f"the {section} section of NetworkPolicy {namespace}/{name} has no effect: "
                    f"add {section.capitalize()} to its spec.policyTypes"
                )

    def _set_node(self, key: Key, node: Node | None) -> None:
        name = key[1]
        if (old := self.nodes.pop(name, None)) is not None:
            for each in old.status.addresses or ():
                if self.node_at(address := canonical(each.address)) == name:
                    del self._node_addresses[address]
        if node is not None:
            self.nodes[name] = node
            for each in node.status.addresses or ():
                self._node_addresses[canonical(each.address)] = name

    def _set_tier(self, key: Key, tier: Tier | None) -> None:
        if tier is None:
            self.tiers.pop(key[1], None)
        else:
            self.tiers[key[1]] = tier.spec.priority

    def _set_policy(self, key: Key, policy: NetworkPolicy | None) -> None:
        namespace, name = key
        if policy is not None and _ignored_section(policy):
            self._with_ignored_section.setdefault(namespace, {})[name] = policy
        elif (policies := self._with_ignored_section.get(namespace)) is not None:
            policies.pop(name, None)
            if not policies:
                del self._with_ignored_section[namespace]


def _ignored_section(policy: NetworkPolicy) -> str:
    spec = policy.spec
    if not spec.policy_types:
        return ""
    if spec.egress and "Egress" not in spec.policy_types:
        return "egress"
    return "ingress" if spec.ingress and "Ingress" not in spec.policy_types else ""
