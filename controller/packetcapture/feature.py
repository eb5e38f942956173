"""The controller's part of PacketCapture. It is always on: the feature gate belongs to the agents."""

from __future__ import annotations

from collections.abc import Mapping

from apis.antrea import packetcaptures
from apiserver.admission import Handler
from apiserver.server import ApiServer
from client.resources import PACKET_CAPTURES
from controller.admission.secret_access import SecretAccess
from controller.feature import Feature
from controller.informers.tables import Table
from controller.informers.watches import Watches
from controller.nodeidentity.packetcaptures import OwnCapturesOnly
from controller.packetcapture.admission import PacketCaptureRules
from controller.packetcapture.agents import AgentEndpoints
from controller.packetcapture.files import FileRelay, PacketCaptureFiles
from controller.packetcapture.local import LocalPacketCaptures, delete_expired
from controller.replicas.leader_tasks import Work


class PacketCapture(Feature):
    webhooks = ("/validate/packetcapture",)

    def follow(self, watches: Watches) -> None:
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

    def duties(self) -> Mapping[str, Work]:
        return {"localpacketcaptures": lambda: delete_expired(self.controller.leader, self._local)}


def _if_local(capture: packetcaptures.PacketCapture) -> packetcaptures.PacketCapture | None:
    return capture if capture.owner else None
