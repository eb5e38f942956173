"""Report the Pods that started without Antrea's plugin. On a chained Node, attach them first.

They are attached while they run. Stopping their sandboxes would restart a whole cluster at its installation,
and evicting them would delete bare Pods, miss static ones, and let every agent evict any Pod. Attaching needs
no privilege that CNI ADD does not have.

A Pod has no network between the move of its veth and the installation of its flows. So Pods are attached one
at a time, only once their policies have arrived, and not while another one is still disconnected.
"""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from agent.config import Settings
from agent.core.cni.chained import RunningSandbox, is_adopted
from agent.core.cni.errors import CNIError
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.core.policies.readiness import Readiness
from agent.core.problems import ProblemReporter
from agent.core.providers import CNIProvider
from agent.features.earlypods.pods import NetworkedPod, read_pod
from agent.features.earlypods.report import OTHER_PLUGIN, Obstacle, Report, not_attachable
from agent.features.earlypods.sandboxes import find_sandboxes
from client.errors import ApiError, ConnectionFailed
from client.events import Subject, event
from client.informer import Informer
from runtime import log
from runtime.tasks import Supervisor
from runtime.workqueue import ReconcileLoop, WorkQueue

logger = log.get(__name__)

PERIOD = 5.0  # seconds between checks

_NO_POLICIES = Obstacle(
    "PoliciesNotReceived",
    "The agent attaches running Pods once antrea-controller has sent their policies. Check the controller.",
)
_NO_SANDBOX = not_attachable("No single veth pair of the Node leads to the Pod's addresses")


class ForeignPods(Feature):
    """Without chaining, a Pod of another plugin has an address and routes that the agent cannot take over."""

    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return not settings.traffic_mode.chained

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._pods = Informer("Pod", read_pod)
        self._report = Report()
        self._problems = ProblemReporter(agent.kube, agent.node.name, "unprotected-pods", "v1", "Pod")
        self._loop = ReconcileLoop("foreign-pods", self._check, resync=PERIOD)
        agent.conditions.append(self._report.failed_condition)

    def start(self, supervisor: Supervisor) -> None:
        self.agent.local_pods.add(self._pods)
        supervisor.start("foreign-pods", self._loop.run)
        supervisor.start("unprotected-pods", self._problems.run)

    async def _check(self) -> None:
        self._report.update(dict.fromkeys(_without_port(self.agent, self._pods), OTHER_PLUGIN))
        self._problems.update(self._report.problems())


class EarlyPods(Feature):
    @classmethod
    def is_enabled(cls, settings: Settings) -> bool:
        return settings.traffic_mode.chained

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        provider = agent.find(CNIProvider)
        assert provider is not None
        assert provider.chained is not None
        self._attacher = provider.chained
        self._pods = Informer("Pod", read_pod)
        self._report = Report()
        self._disconnected = ""  # the UID of the Pod whose attachment has failed halfway
        self._problems = ProblemReporter(agent.kube, agent.node.name, "unprotected-pods", "v1", "Pod")
        self._events = WorkQueue(
            self._write_event, name="attached-pods", expected=(ApiError, ConnectionFailed), workers=1
        )
        self._loop = ReconcileLoop(
            "early-pods", self._reconcile, expected=(OSError, CNIError), at_start=False, cooldown=0.5
        )
        self._pods.on_change(self._loop.trigger)
        agent.conditions.append(self._report.condition)

    def start(self, supervisor: Supervisor) -> None:
        self.agent.local_pods.add(self._pods)
        supervisor.start("early-pods", self._loop.run)
        supervisor.start("unprotected-pods", self._problems.run)
        supervisor.start("attached-pods", self._events.run)

    def _without_port(self) -> list[NetworkedPod]:
        return _without_port(self.agent, self._pods)

    async def _reconcile(self) -> float:
        obstacles: dict[NetworkedPod, Obstacle] = {}
        pods = self._without_port()
        try:
            await self._attacher.remove_vanished()
            if pods := self._without_port():
                await self._attach_all(pods, obstacles)
        except (OSError, CNIError) as error:
            obstacles = dict.fromkeys(pods, _failure(str(error) or "a timeout"))
            raise
        finally:
            self._report.update({pod: obstacles[pod] for pod in self._without_port() if pod in obstacles})
            self._problems.update(self._report.problems())
        return PERIOD

    async def _attach_all(self, pods: list[NetworkedPod], obstacles: dict[NetworkedPod, Obstacle]) -> None:
        """Attach the Pods in turn, and note each one's obstacle. Raises CNIError at the first failure."""
        root = Path("/", self.agent.settings.config.host_proc_path_prefix)
        added = {each.name for each in self.agent.interfaces if not is_adopted(each.container_id)}
        sandboxes = await find_sandboxes(self.agent.host, root, added)
        # A Pod's status is outdated for a moment after it has lost its sandbox.
        reported = Counter(ip for pod in self._pods.objects.values() for ip in pod.ips)
        timeout = self.agent.settings.config.policy_wait_timeout
        for pod in sorted(pods, key=lambda pod: pod.uid != self._disconnected):
            found = [each for each in sandboxes if each.ips.issuperset(pod.ips)]
            if len(found) != 1 or any(reported[ip] > 1 for ip in pod.ips):
                obstacles[pod] = _NO_SANDBOX
            elif not await self._has_policies(pod, timeout):
                obstacles[pod], timeout = _NO_POLICIES, 0  # wait only once in each check
            elif self._pods.objects.get(pod.key) != pod or not await self._attach(pod, found[0]):
                obstacles[pod] = _NO_SANDBOX

    async def _has_policies(self, pod: NetworkedPod, timeout: float) -> bool:
        policies = self.agent.policies
        return (
            policies.connected
            and self.agent.switch.programmer.has_flows
            and await policies.readiness.wait(pod.uid, timeout) is Readiness.REALIZED
        )

    async def _attach(self, pod: NetworkedPod, sandbox: RunningSandbox) -> bool:
        try:
            if not await self._attacher.adopt(pod.namespace, pod.name, pod.runtime_uid, pod.ips, sandbox):
                return False
        except CNIError:
            self._disconnected = pod.uid
            raise
        logger.warning(
            "Pod %s has run without policies, and is now attached as %s", pod.key, sandbox.host_end
        )
        self._events.add(pod)
        return True

    async def _write_event(self, pod: NetworkedPod) -> None:
        if (current := self._pods.objects.get(pod.key)) is None or current.uid != pod.uid:
            return
        subject = Subject("v1", "Pod", pod.name, pod.uid, pod.namespace)
        note = "This Pod started without Antrea's CNI plugin. Network policies apply to it from now on."
        body = event(subject, "antrea-agent", self.agent.node.name, "Attach", "PodAttachedLate", note)
        await self.agent.kube.create(subject.path, body)


def _without_port(agent: Agent, pods: Informer[NetworkedPod]) -> list[NetworkedPod]:
    return [
        pod
        for pod in pods.objects.values()
        if not any(map(pod.owns, agent.interfaces.for_pod(pod.namespace, pod.name)))
    ]


def _failure(error: str) -> Obstacle:
    return Obstacle("AttachFailed", f"The agent keeps trying to attach running Pods after an error: {error}.")
