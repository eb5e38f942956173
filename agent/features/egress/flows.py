"""Keep the declared Egress flows and meters up to date. ``mark_flows`` builds them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping

from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.egress.mark_flows import EgressMarkFlows, limit, tunnel_key
from agent.features.egress.model import LocalIP, PodEgress, remote_ips
from agent.net.model import IPAddress, IPNetwork, NodeConfig, PodInterface
from agent.net.traffic import keyed_families
from runtime import log

logger = log.get(__name__)

STATIC = "egress"
HELD = f"{STATIC}/held"


class EgressFlows:
    """Declares Egress flows. ``programmer.commit()`` installs all changes in one bundle, so a Pod that
    switches Egress IPs never uses the Node IP in between. Requires ``NodeConfig.egress``.
    """

    def __init__(
        self,
        programmer: FlowProgrammer,
        node: NodeConfig,
        tunnelled: Callable[[Collection[IPAddress]], None] = lambda _: None,
    ) -> None:
        """Start with no Egress flows. The callback ``tunnelled`` receives the remote Egress IPs in use.

        The userspace datapath needs routes to them (``Underlay.follow``).
        """
        self._programmer = programmer
        self._flows = EgressMarkFlows(programmer.builder(Category.EGRESS), node)
        self._tunnelled = tunnelled
        self._owners: set[str] = set()
        self._sources: Mapping[str, object] = {}  # what the flows of routes and choices were built from
        self._excepted: set[IPNetwork] = set()
        self._limited: set[int] = set()
        self._keyed = keyed_families(node)
        self._ambiguous: set[IPAddress] = set()
        self.ends: Mapping[IPAddress, IPAddress | None] = {}  # the Node address of each keyed Egress IP

    def install_static(self, excepted: Collection[IPNetwork]) -> None:
        """Declare the default flows, and those that let traffic to ``excepted`` (exceptCIDRs, Nodes, Service
        CIDRs) bypass Egress. Call it again when these change.
        """
        self._programmer.set_flows(STATIC, list(self._flows.static()))
        before, self._excepted = self._excepted, set(excepted)
        for cidr in before - self._excepted:
            self._programmer.remove_owner(f"{STATIC}/except/{cidr}")
        for cidr in self._excepted - before:
            self._programmer.set_flows(f"{STATIC}/except/{cidr}", self._flows.excepted(cidr))

    def hold_back(self, pods: Iterable[PodInterface]) -> None:
        """Drop these Pods' external traffic until the next ``apply``."""
        self._programmer.set_flows(HELD, [flow for pod in pods for flow in self._flows.held(pod)])
        self._owners.add(HELD)

    def apply(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> None:
        """Declare flows and meters for exactly these local Egress IPs and Pods."""
        wanted = {f"{STATIC}/ip/{local.ip}": list(self._flows.ip(local)) for local in ips}
        if self._keyed:
            keyed = self._distinct([local for local in ips if local.ip.version in self._keyed])
            wanted[f"{STATIC}/keys"] = [flow for one in keyed for flow in self._flows.keyed(one)]
        remote = remote_ips(pods)
        for ip in remote:
            if (end := self.ends.get(ip)) or ip.version not in self._keyed:
                wanted[f"{STATIC}/remote/{ip}"] = list(self._flows.remote(ip, end))
        routes, choices = defaultdict(list), {}
        for route in pods:
            owner = f"{STATIC}/pod/{route.pod.name}/{route.version}"
            end = self.ends.get(route.ip) if route.ip and self.ends else None
            routes[f"{owner}/{route.egress}" if route.destination else owner].append((route, end))
            if route.choices:
                choices[f"{STATIC}/choices/{route.egress}/{route.version}"] = route.choices
        if any(route.egress and not route.ip for route in pods):
            wanted[f"{STATIC}/drop"] = [self._flows.drop()]
        sources: dict[str, object] = dict(routes)
        for owner, pairs in routes.items():
            if pairs != self._sources.get(owner):
                wanted[owner] = [flow for pair in pairs for flow in self._flows.pod(*pair)]
        for owner, addresses in choices.items():
            sources[owner] = addresses, [self.ends.get(each.ip) for each in addresses]
            if sources[owner] != self._sources.get(owner):
                wanted[owner] = list(self._flows.choose(addresses, self.ends))
        for owner in self._owners - wanted.keys() - sources.keys():
            self._programmer.remove_owner(owner)
        for owner, flows in wanted.items():
            self._programmer.set_flows(owner, flows)
        self._owners, self._sources = {*wanted, *sources}, sources
        for mark in self._limited:
            self._programmer.forget_meter(mark)
        limited = [local for local in ips if self._flows.limits and local.bandwidth is not None]
        for local in limited:
            self._programmer.want_meter(f"{STATIC}/ip/{local.ip}", limit(local))
        self._limited = {local.mark for local in limited}
        self._tunnelled(remote)

    def _distinct(self, ips: Collection[LocalIP]) -> list[LocalIP]:
        """Return the IPs whose tunnel key is unique. A collision could give a Pod the wrong Egress IP."""
        keys = Counter((local.ip.version, tunnel_key(local.ip)) for local in ips)
        ambiguous = {local.ip for local in ips if keys[local.ip.version, tunnel_key(local.ip)] > 1}
        if ambiguous - self._ambiguous:
            logger.error(
                "The Egress IPs %s have the same tunnel key on one Node, and packets of other Nodes' "
                "pods to them are dropped: give one of the Egresses another address",
                ", ".join(sorted(map(str, ambiguous))),
            )
        self._ambiguous = ambiguous
        return [local for local in ips if local.ip not in ambiguous]
