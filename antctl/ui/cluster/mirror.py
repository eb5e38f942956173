"""The UI's watches, and the state derived from them."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Any

import msgspec

from antctl.api.controller import GATES_PATH
from antctl.api.session import Session
from antctl.repository.kinds import KINDS, WORDS
from antctl.ui.cluster.catalog import Catalog
from antctl.ui.cluster.computed import Computed
from antctl.ui.cluster.realization import Realization
from antctl.ui.cluster.states import States
from antctl.ui.cluster.watches import Changes, Watched
from apis.antrea.egresses import Egress, ExternalIPPool
from apis.kubernetes.loadbalancers import LoadBalancer
from client import resources
from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from runtime.tasks import Supervisor

SYSTEM = ("kube-system",)


class Cluster:
    """The watched cluster. ``session`` runs antctl's commands in a thread; ``namespaces`` are the user's."""

    def __init__(
        self, name: str, session: Session, rest: RestClient, namespaces: Sequence[str], tasks: Supervisor
    ) -> None:
        self.name = name
        self.session = session
        self.rest = rest
        self.namespaces = namespaces
        self.tasks = tasks
        self.changes = Changes()
        self._watched: list[Watched] = []
        watch = self._watch
        self.inputs = {
            kind: watch(kind.resource, kind.codec.object, namespaces if kind.namespaced else ())
            for kind in KINDS
        }
        self.pods, self.nodes = self.inputs[WORDS["pod"]], self.inputs[WORDS["node"]]
        self.agents = watch(resources.AGENT_INFOS)
        self.controllers = watch(resources.CONTROLLER_INFOS)
        self.replicas = watch(
            resources.ENDPOINT_SLICES,
            namespaces=SYSTEM,
            label_selector="app=antrea,kubernetes.io/service-name=antrea",
        )
        self.leaders = watch(
            resources.LEASES, _holder, SYSTEM, field_selector="metadata.name=antrea-controller"
        )
        self.api_services = watch(
            resources.API_SERVICES, field_selector=f"metadata.name=v1beta2.{resources.CONTROL_PLANE}"
        )
        self.egresses = watch(resources.EGRESSES, msgspec.json.Decoder(Egress).decode)
        self.pools = watch(resources.EXTERNAL_IP_POOLS, msgspec.json.Decoder(ExternalIPPool).decode)
        self.balancers = watch(resources.SERVICES, _balancer, namespaces)
        self.moves = watch(
            resources.EVENTS, namespaces=("default",), field_selector="involvedObject.kind=Egress"
        )
        self.traces = watch(resources.TRACEFLOWS)
        self.own_traces: dict[str, dict[str, Any]] = {}  # by name; they outlive their objects
        self.policies = Catalog(self.inputs)
        self.computed = Computed(self.inputs)
        self.states = States(rest, namespaces, self.changes)
        self.realization = Realization(self.states, self.computed)

    def _watch(self, resource: resources.Resource, *arguments: Any, **options: Any) -> Watched:
        self._watched.append(Watched(resource, self.changes, *arguments, **options))
        return self._watched[-1]

    def start(self) -> None:
        for each in self._watched:
            self.tasks.start(each.resource.full_name, partial(each.run, self.rest))
        self.tasks.start("policy states", self.states.run)
        self.tasks.start("first computation", self._compute)
        self.tasks.start("feature gates", self._follow_gates)

    @property
    def loaded(self) -> bool:
        """Whether every initial list has completed or failed."""
        return self.pods.loaded and all(each.loaded or each.problem for each in self._watched)

    @property
    def outage(self) -> str:
        return next((each.problem for each in self._watched if each.problem), "")

    @property
    def controller_outage(self) -> str:
        for service in self.api_services.values():
            for condition in service.get("status", {}).get("conditions") or ():
                if condition["type"] == "Available" and condition["status"] != "True":
                    return condition.get("message") or "Its APIService is not available."
        return ""

    @property
    def blind_spots(self) -> str:
        """A warning if the user cannot read all objects that affect connections."""
        hidden = {kind.resource.plural for kind, each in self.inputs.items() if each.restricted}
        if not hidden:
            return ""
        if self.pods.restricted:
            own = ", ".join(self.namespaces)
            return f"You see only {own}. Policies that you may not read can decide otherwise."
        return f"You may not read all {', '.join(sorted(hidden))}. They can decide otherwise."

    async def _compute(self) -> None:
        """Compute the model in the background, before a page needs it."""
        while not self.loaded:
            await self.changes.next().wait()
        await self.computed.ask(lambda model: None)

    async def _follow_gates(self) -> None:
        """Keep the feature gates current, which can change when the controller restarts."""
        while True:
            seen = self.leaders.version, self.api_services.version
            try:
                gates = (await self.rest.request("GET", GATES_PATH)).json()
            except (ApiError, ConnectionFailed):
                pass  # those known last stay
            else:
                own = (gate for gate in gates if gate["component"] == "controller")
                self.computed.off = frozenset(gate["name"] for gate in own if gate["status"] != "Enabled")
                self.changes.tell()
            while seen == (self.leaders.version, self.api_services.version):
                await self.changes.next().wait()


def _holder(raw: bytes) -> str | None:
    """Extract the leader's Pod from the Lease, so that a renewal does not count as a change."""
    identity = msgspec.json.decode(raw).get("spec", {}).get("holderIdentity") or ""
    return identity.partition("_")[0] or None


def _balancer(raw: bytes) -> LoadBalancer | None:
    service = msgspec.json.decode(raw, type=LoadBalancer)
    return service if service.pool else None
