"""Keep the declared Egress flows and meters up to date. ``mark_flows`` builds them."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any

from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.pipeline.cookies import Category
from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.egress.mark_flows import DropOnlyFlows, EgressMarkFlows, limit, tunnel_key
from agent.features.egress.model import LocalIP, PodEgress, changed_keys, remote_ips
from agent.net.model import IPAddress, IPNetwork, NodeConfig, PodInterface
from agent.net.traffic import keyed_families
from runtime import log

logger = log.get(__name__)

STATIC = "egress"
HELD = f"{STATIC}/held"

_Recipe = tuple[Any, ...]  # a function that returns flows, and its arguments
_Recipes = dict[str, _Recipe]  # by owner


class EgressFlows:
    """Declares Egress flows. ``programmer.commit()`` installs all changes in one bundle, so a Pod that
    switches Egress IPs never uses the Node IP in between. Requires the table EgressMark.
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
        kind = DropOnlyFlows if node.egress_unsupported else EgressMarkFlows
        self._flows = kind(programmer.builder(Category.EGRESS), node)
        self._tunnelled = tunnelled
        self._parts: dict[str, tuple[object, _Recipes]] = {}  # with their source; one for each Pod interface
        self._remote: dict[str, set[IPAddress]] = {}  # by interface, the IPs to which it tunnels
        self._ends: Mapping[IPAddress, IPAddress | None] = {}  # a copy of ``ends`` that ``_parts`` share
        self._dirty: set[str] = set()  # the owners in parts that have changed
        self._built: _Recipes = {}
        self._undeclared: dict[str, list[Flow]] = {}  # the built flows that ``apply`` has not seen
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

    def apply(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> None:
        """Declare flows and meters for exactly these local Egress IPs and Pods."""
        list(self.build(ips, pods))
        undeclared, self._undeclared = self._undeclared, {}
        for owner in (HELD, *(owner for owner, flows in undeclared.items() if not flows)):
            self._programmer.remove_owner(owner)
        for owner, flows in undeclared.items():
            self._programmer.set_flows(owner, flows)
        for mark in self._limited:
            self._programmer.forget_meter(mark)
        limited = [local for local in ips if self._flows.limits and local.bandwidth is not None]
        for local in limited:
            self._programmer.want_meter(f"{STATIC}/ip/{local.ip}", limit(local))
        self._limited = {local.mark for local in limited}
        self._tunnelled(self._remote_ips())

    def build(self, ips: Collection[LocalIP], pods: Collection[PodEgress]) -> Iterator[None]:
        """Build the flows that differ from the last call's, in steps. ``apply`` declares them."""
        routes = defaultdict(list)
        for route in pods:
            routes[route.pod.name].append(route)
        self._ends = self._ends if self._ends == self.ends else dict(self.ends)
        for name in self._remote.keys() - routes.keys():
            self._dirty.update(self._parts.pop(name)[1])
            del self._remote[name]
        recipes: _Recipes = {}
        for name, own in routes.items():
            recipes |= self._part(name, own, self._pod_recipes)  # Pods can share an owner
            yield
        recipes |= self._part("/local", list(ips), self._local_recipes)
        recipes |= self._part("/remote", self._remote_ips(), self._remote_recipes)
        while self._dirty:
            owner = self._dirty.pop()
            if owner not in recipes:
                self._built.pop(owner, None)
                self._undeclared[owner] = []
            elif recipes[owner] != self._built.get(owner):
                make, *arguments = self._built[owner] = recipes[owner]
                self._undeclared[owner] = list(make(*arguments))
            yield

    def _part(self, name: str, source: Any, make: Callable[[Any], _Recipes]) -> _Recipes:
        """Return ``make(source)``. If the source has changed, mark the owners that differ as dirty."""
        known, recipes = self._parts.get(name, (None, {}))
        if known != (source, self._ends):
            before, recipes = recipes, make(source)
            self._parts[name] = (source, self._ends), recipes
            self._dirty.update(changed_keys(before, recipes))
        return recipes

    def _remote_ips(self) -> set[IPAddress]:
        return set[IPAddress]().union(*self._remote.values())

    def _local_recipes(self, ips: list[LocalIP]) -> _Recipes:
        keyed = self._distinct([local for local in ips if local.ip.version in self._keyed])
        recipes: _Recipes = {f"{STATIC}/ip/{local.ip}": (self._flows.ip, local) for local in ips}
        return recipes | {f"{STATIC}/key/{local.ip}": (self._flows.keyed, local) for local in keyed}

    def _remote_recipes(self, ips: set[IPAddress]) -> _Recipes:
        reachable = (ip for ip in ips if ip.version not in self._keyed or self._ends.get(ip))
        return {f"{STATIC}/remote/{ip}": (self._flows.remote, ip, self._ends.get(ip)) for ip in reachable}

    def _pod_recipes(self, routes: list[PodEgress]) -> _Recipes:
        flows, ends, name = self._flows, self._ends, routes[0].pod.name
        self._remote[name] = remote_ips(routes)
        recipes: _Recipes = {}
        for route in routes:
            owner = f"{STATIC}/pod/{name}/{route.version}" + (f"/{route.egress}" if route.destination else "")
            end = ends.get(route.ip) if route.ip and ends else None
            recipes[owner] = *recipes.get(owner, (self._route_flows,)), (route, end)
            if route.choices:
                choose = flows.choose, route.choices, {each.ip: ends.get(each.ip) for each in route.choices}
                recipes[f"{STATIC}/choices/{route.egress}/{route.version}"] = choose
            elif route.egress and not route.ip:
                recipes[f"{STATIC}/drop"] = list, [flows.drop()]
        return recipes

    def _route_flows(self, *routes: tuple[PodEgress, IPAddress | None]) -> list[Flow]:
        return [flow for route, end in routes for flow in self._flows.pod(route, end)]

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
