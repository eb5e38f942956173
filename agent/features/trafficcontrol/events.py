"""Report the problems of TrafficControls as Warning Events."""

from __future__ import annotations

from agent.core.problems import MAX_NOTE, REPEAT, Problem, ProblemReporter, logger
from client.resources import TRAFFIC_CONTROLS
from client.rest import RestClient

__all__ = ["MAX_NOTE", "REPEAT", "EventReporter", "Problem", "logger"]


class EventReporter(ProblemReporter):
    def __init__(self, kube: RestClient, node: str) -> None:
        super().__init__(kube, node, "traffic-control-events", TRAFFIC_CONTROLS.api_version, "TrafficControl")
