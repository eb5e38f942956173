"""The ExternalNode feature. If its gate is disabled, ExternalNodes are accepted with a warning."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from apiserver.admission import ALLOWED, Handler
from client.leaderelection.leader_tasks import Work
from client.resources import PODS
from controller.config import Settings
from controller.core.feature import Feature
from controller.core.informers.watches import Watches
from controller.features.externalnodes.entities import Entities, EntityWriter, Nodes

SWITCHED_OFF = (
    "no policy applies to this machine until the feature gate ExternalNode is true in antrea-controller.conf"
)


class ExternalNodes(Feature):
    gates = ("ExternalNode",)
    webhooks = ("/validate/externalnode",)

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return True

    @property
    def _enabled(self) -> bool:
        return self.controller.settings.gates.enabled("ExternalNode")

    def add_watches(self, watches: Watches) -> None:
        if self._enabled:
            self._nodes, self._entities = watches.add(Nodes()), watches.add(Entities())
            watches.also(PODS, self._nodes.addresses.pod_seen)

    def admit(self, path: str) -> Handler:
        verdict = ALLOWED if self._enabled else replace(ALLOWED, warnings=[SWITCHED_OFF])
        return lambda request: verdict

    def leader_tasks(self) -> Mapping[str, Work]:
        return {"external-nodes": self._write} if self._enabled else {}

    async def _write(self) -> None:
        await self.controller.pump.synced.wait()  # for the Pod IPs
        await EntityWriter(self.controller.leader, self._nodes, self._entities).run()
