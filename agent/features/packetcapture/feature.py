"""The PacketCapture agent feature. Its implementation is imported only if the gate is on."""

from __future__ import annotations

from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.providers import FileUploadProvider
from runtime.tasks import Supervisor


class PacketCapture(Feature):
    gates = ("PacketCapture",)

    def __init__(self, agent: Agent) -> None:
        from agent.features.packetcapture.capture import Dependencies
        from agent.features.packetcapture.controller import CaptureController
        from agent.features.packetcapture.download import DownloadHandler
        from apis.antrea.packetcaptures import AGENT_PATH, agent_audience

        super().__init__(agent)
        uploads = agent.find(FileUploadProvider)
        assert uploads is not None, "the same gate enables it"
        self._captures = CaptureController(
            Dependencies(agent.settings, agent.kube, agent.interfaces, uploads)
        )
        agent.api.accept_audience(agent_audience(agent.node.name))
        agent.api.api.path(AGENT_PATH, DownloadHandler(self._captures.find))

    def start(self, supervisor: Supervisor) -> None:
        supervisor.start("packetcaptures-watch", self._captures.reflector.run)
        supervisor.start("packetcaptures", self._captures.run)
