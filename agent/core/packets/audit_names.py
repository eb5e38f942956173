"""Append the policy, rule, source and destination to each np.log line, named as in ``antctl explain``.

    policy=K8sNetworkPolicy:shop/web rule=ingress[0] from=office/client to=shop/web

These fields follow those of Antrea v2.7. A line waits briefly for a remote Pod's name, then uses its IP.
"""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from functools import lru_cache

from agent.core.interfaces import InterfaceStore
from agent.core.policies.cache import RuleCache
from agent.core.policies.wire import rule_of
from agent.net.model import Direction, IPAddress, PodInterface

PATIENCE = 3.0  # seconds that a line waits for a name
WAITING = 2000  # lines that may wait
LOOK = 0.05  # seconds between checks of waiting lines; also the TTL of the isolation cache
MOST = 8  # maximum number of isolating policies listed

_text = lru_cache(4096)(str)  # ipaddress is slow to print


class AuditNameResolver:
    """Adds policy, rule and Pod names to audit log lines.

    ``remote`` resolves the IP of a Pod on another Node (``PodNames.get``). Start ``run`` under a supervisor.
    """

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
        """Return the rule's position in its policy, or an empty string if it was deleted."""
        rule = self._cache.rule(rule_of(rule_id))
        return rule.place if rule is not None else ""

    def isolating(self, pod: PodInterface, ingress: bool, staged: bool) -> str:
        """Return the Kubernetes policies that isolate a Pod (or would, if staged), separated by commas."""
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
        """Write the line once its names are resolved, preserving the order of lines."""
        names = self._name(source), self._name(destination)  # start the lookups early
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
