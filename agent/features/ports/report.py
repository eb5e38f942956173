"""Report the ports that cannot be repaired, as findings and as Events of their Pods."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from agent.core.context import Agent
from agent.core.problems import Problem, ProblemReporter
from agent.datapath.ovs.ports import TUNNEL
from agent.features.ports.desired import DesiredPort
from agent.net.model import TunnelUse
from runtime import log
from runtime.health import Finding, Severity
from runtime.loopclock import loop_time

logger = log.get(__name__)

GRACE = 15.0  # seconds for which repairs must fail
MAX_LISTED = 10  # Pods with a finding of their own
COMPONENT = "ports"
_REMEDY = "The agent keeps trying. Remove the cause, or delete the Pod."


class _Failure(NamedTuple):
    port: DesiredPort
    reason: str
    since: float
    is_lasting: bool
    by_pod: bool


class Report:
    def __init__(self, agent: Agent) -> None:
        self._node = agent.node
        self._failures: dict[str, _Failure] = {}
        self.events = ProblemReporter(agent.kube, agent.node.name, "broken-ports", "v1", "Pod")

    def __contains__(self, name: str) -> bool:
        return name in self._failures

    def failed(self, port: DesiredPort, reason: str, *, by_pod: bool = False) -> None:
        """Record a failed repair. What a Pod does to itself is only a warning for the cluster."""
        last, now = self._failures.get(port.name), loop_time()
        if last is None or last.reason != reason:
            logger.warning("Failed to repair the %s: %s", port.title, reason)
        since = last.since if last else now
        self._failures[port.name] = _Failure(port, reason, since, now - since >= GRACE, by_pod)
        self._update_events()

    def clear(self, name: str) -> None:
        if self._failures.pop(name, None):
            self._update_events()

    def _lasting(self) -> list[_Failure]:
        return [each for _, each in sorted(self._failures.items()) if each.is_lasting]

    def _update_events(self) -> None:
        problems = set()
        for port, reason, *_ in self._lasting():
            if port.pod is not None:
                note = f"The Pod has no network, because its port {port.name} is broken: {reason}. {_REMEDY}"
                problems.add(Problem("/".join(port.pod.key), port.pod.pod_uid, "NetworkPortBroken", note))
        self.events.update(problems)

    def findings(self) -> Iterator[Finding]:
        pods: list[Finding] = []
        for port, reason, _, _, by_pod in self._lasting():
            cause = f"The {port.title} is broken: {reason}."
            if port.pod is None:
                optional = port.kind == TUNNEL and self._node.tunnel_use is TunnelUse.EGRESS
                remedy = "The agent keeps trying. Remove the cause; the log of antrea-ovs may have details."
                yield Finding(COMPONENT, cause, remedy, Severity.WARNING if optional else Severity.FAILURE)
            else:
                pods.append(
                    Finding(COMPONENT, cause, _REMEDY, Severity.WARNING if by_pod else Severity.FAILURE)
                )
        pods.sort(key=lambda finding: finding.severity is Severity.WARNING)
        yield from pods[:MAX_LISTED]
        if others := pods[MAX_LISTED:]:
            remedy = "List them with `kubectl get events -A --field-selector reason=NetworkPortBroken`."
            yield Finding(
                COMPONENT, f"The ports of {len(others)} more Pods are broken.", remedy, others[0].severity
            )
