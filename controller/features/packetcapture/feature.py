"""The controller's part of PacketCapture. It is always on: the feature gate belongs to the agents."""

from __future__ import annotations

from collections.abc import Mapping

from apis.antrea import packetcaptures
from apiserver.admission import Handler
from apiserver.server import ApiServer
from client.leaderelection.leader_tasks import Work
from client.resources import PACKET_CAPTURES
from controller.core.admission.secret_access import SecretAccess
from controller.core.feature import Feature
from controller.core.informers.tables import Table
from controller.core.informers.watches import Watches
from controller.features.packetcapture.admission import PacketCaptureRules
from controller.features.packetcapture.agents import AgentEndpoints
from controller.features.packetcapture.files import FileRelay, PacketCaptureFiles
from controller.features.packetcapture.local import LocalPacketCaptures, delete_expired
from controller.features.packetcapture.own_node import OwnCapturesOnly


class PacketCapture(Feature):
    webhooks = ("/validate/packetcapture",)

    def add_watches(self, watches: Watches) -> None:
        self._local: Table[packetcaptures.PacketCapture] = watches.add(
            Table(PACKET_CAPTURES, "PacketCapture", packetcaptures.PacketCapture, _if_local)
        )

    def serve(self, server: ApiServer) -> None:
        kube, limits = self.controller.kube, self.controller.settings.config.namespace_limits
        agents = AgentEndpoints(kube, self.controller.environment.namespace)
        relay = FileRelay(agents, limits.packet_capture_downloads)
        server.register(PacketCaptureFiles(kube, relay))
        server.register(LocalPacketCaptures(kube, self._local, limits.local_packet_captures, relay))

    def admit(self, path: str) -> Handler:
        rules = PacketCaptureRules(SecretAccess(self.controller.kube), self.controller.environment.namespace)
        return OwnCapturesOnly(self.controller, rules)

    def leader_tasks(self) -> Mapping[str, Work]:
        return {"localpacketcaptures": lambda: delete_expired(self.controller.leader, self._local)}


def _if_local(capture: packetcaptures.PacketCapture) -> packetcaptures.PacketCapture | None:
    return capture if capture.owner else None
