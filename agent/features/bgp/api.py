"""The local API behind ``antctl get bgppolicy``, ``bgppeers`` and ``bgproutes``, in upstream's format."""

from __future__ import annotations

from agent.core.api.handlers import Handler, HandlerError, Query
from agent.features.bgp.controller import BGPController
from agent.features.bgp.peering import Peering
from runtime.pace import paced

Record = dict[str, object]


class BGPHandlers:
    def __init__(self, controller: BGPController) -> None:
        self._controller = controller

    def by_path(self) -> dict[str, Handler]:
        return {"/bgppolicy": self._policy, "/bgppeers": self._peers, "/bgproutes": self._routes}

    def _require_peering(self) -> Peering:
        if not self._controller.synced:
            raise HandlerError(503, "BGP is waiting for its inputs: if this lasts, check the agent's log")
        if self._controller.peering is None:
            raise HandlerError(404, "there is no effective bgp policy applied to the Node")
        return self._controller.peering

    async def _policy(self, query: Query) -> Record:
        peering = self._require_peering()
        spec = peering.policy.spec
        return _without_empty(
            name=peering.policy.metadata.name,
            routerID=str(peering.router_id),
            localASN=spec.local_asn,
            listenPort=spec.listen_port,
            confederationIdentifier=spec.confederation.identifier,
            memberASNs=sorted(spec.confederation.members),
        )

    async def _peers(self, query: Query) -> list[Record]:
        families, sessions = _families(query), self._require_peering().sessions.values()
        return [
            {"peer": each.endpoint, "asn": each.peer.asn, "state": self._controller.sessions.state(each)}
            for each in sorted(sessions, key=lambda each: (each.address.version, each.address.packed))
            if each.address.version in families
        ]

    async def _routes(self, query: Query) -> list[Record]:
        families = _families(query)
        self._require_peering()
        return [
            _without_empty(route=route.prefix, type=route.type, k8sObjRef=route.owner)
            async for route in paced(self._controller.routes)
            if route.version in families and query.get("type", "") in ("", route.type)
        ]


def _families(query: Query) -> list[int]:
    only = [version for version in (4, 6) if f"ipv{version}-only" in query]
    if len(only) > 1 or any(query[f"ipv{version}-only"] for version in only):
        raise HandlerError(400, "invalid query")
    return only or [4, 6]


def _without_empty(**fields: object) -> Record:
    return {key: value for key, value in fields.items() if value}
