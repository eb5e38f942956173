"""The end of each line of np.log: policy, rule and both ends in the words of ``antctl explain``.

    policy=K8sNetworkPolicy:shop/web rule=ingress[0] from=office/client to=shop/web

It stands behind all that Antrea v2.7 writes. A line waits a moment for the name of another node's pod;
an end without a name is its address.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from functools import lru_cache

from agent.interfaces import InterfaceStore
from agent.model import Direction, IPAddress, PodInterface
from agent.policies.cache import RuleCache
from agent.policies.wire import rule_of

PATIENCE = 3.0  # seconds that a line waits for a name
WAITING = 2000  # lines that may wait
LOOK = 0.05  # seconds between two looks at them, and for which it is kept who isolates a pod
MOST = 8  # policies that are named where several isolate a pod

_text = lru_cache(4096)(str)  # ipaddress is slow to print


class Naming:
    """``remote`` is ``PodNames.get``. ``run`` belongs to a supervisor."""

    def __init__(
        self,
        interfaces: InterfaceStore,
        cache: RuleCache,
        remote: Callable[[IPAddress], str | None],
        write: Callable[[str], None],
    ) -> None:
        self._interfaces = interfaces
        self._cache = cache
        self._remote = remote
        self._write = write
        self._lines: deque[tuple[float, str, IPAddress, IPAddress]] = deque()
        self._work = asyncio.Event()
        self._isolating: dict[tuple[str, bool, bool], str] = {}
        self._isolating_at = 0.0

    def rule(self, rule_id: str) -> str:
        """The place of a rule in its policy; empty where it has gone."""
        rule = self._cache.rule(rule_of(rule_id))
        return rule.place if rule is not None else ""

    def isolating(self, pod: PodInterface, ingress: bool, staged: bool) -> str:
        """The Kubernetes policies that isolate a pod, or would."""
        if (now := time.monotonic()) - self._isolating_at > LOOK:
            self._isolating, self._isolating_at = {}, now
        key = (pod.name, ingress, staged)
        if key not in self._isolating:
            direction = Direction.INGRESS if ingress else Direction.EGRESS
            names = {
                str(rule.policy)
                for name in self._cache.policies_of_pod(*pod.key)
                for rule in self._cache.policies[name].rules
                if rule.precedence is None and rule.direction is direction and rule.staged == staged
            }
            self._isolating[key] = ",".join(sorted(names)[:MOST])
        return self._isolating[key]

    def write(self, line: str, source: IPAddress, destination: IPAddress) -> None:
        """Lines keep their order."""
        names = self._name(source), self._name(destination)  # asked for also while earlier lines wait
        if self._lines or None in names:
            self._lines.append((time.monotonic(), line, source, destination))
            self.flush()
        else:
            self._finish(line, names[0] or source, names[1] or destination)

    def _finish(self, line: str, source: str | IPAddress, destination: str | IPAddress) -> None:
        self._write(f"{line} from={_text(source)} to={_text(destination)}")

    def flush(self, patience: float = PATIENCE) -> None:
        while self._lines:
            since, line, source, destination = self._lines[0]
            names = self._name(source), self._name(destination)
            if None in names and len(self._lines) < WAITING and time.monotonic() - since < patience:
                self._work.set()
                return
            self._lines.popleft()
            self._finish(line, names[0] or source, names[1] or destination)

    def _name(self, ip: IPAddress) -> str | None:
        pod = self._interfaces.by_ip(ip)
        return f"{pod.namespace}/{pod.pod}" if pod is not None else self._remote(ip)

    async def run(self) -> None:
        while True:
            await self._work.wait()
            await asyncio.sleep(LOOK)
            self._work.clear()
            self.flush()
