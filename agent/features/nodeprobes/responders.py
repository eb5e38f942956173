"""Learn from a peer's AntreaAgentInfo whether it answers probes.

A Node of an older release, or with another plugin, is as silent as one behind a firewall. An annotation of
the Node could not tell them apart, because it would outlive a rollback.
"""

from __future__ import annotations

from collections.abc import Collection

import msgspec

from apis.antrea.connectivity import current_report
from client.errors import ApiError, ConnectionFailed
from client.resources import AGENT_INFOS
from client.rest import RestClient
from runtime import log
from runtime.backoff import Backoff
from runtime.clustersize import period_factor
from runtime.workqueue import WorkQueue

logger = log.get(__name__)

FIRST_RETRY, LAST_RETRY = 2.0, 30.0  # seconds between reads about a peer that does not answer


class Responders:
    """Run ``queue``, and add a Node's name to it to read its object again."""

    def __init__(self, kube: RestClient) -> None:
        self.queue = WorkQueue(self._read, name="node-probe-responders")
        self._kube = kube
        self._versions: dict[str, tuple[int, ...]] = {}
        self._retries: dict[str, Backoff] = {}

    def set_nodes(self, names: Collection[str]) -> None:
        for name in self._versions.keys() - names:
            del self._versions[name]
            self._retries.pop(name, None)
            self.queue.discard(name)
        for name in names:
            if name not in self._versions:
                self._versions[name] = ()
                self.queue.add(name)

    def answers(self, name: str, ip_version: int) -> bool:
        return ip_version in self._versions.get(name, ())

    async def _read(self, name: str) -> None:
        versions: tuple[int, ...] | None = None  # keeps the last result
        try:
            report = current_report(msgspec.json.decode(await self._kube.get(AGENT_INFOS.path(name))))
            versions = report.ip_versions if report else ()
        except (ApiError, ConnectionFailed, msgspec.DecodeError) as error:
            if isinstance(error, ApiError) and error.status == 404:
                versions = ()
            elif name not in self._retries:
                logger.warning("Failed to read whether Node %s answers probes, retrying: %s", name, error)
        if name not in self._versions:
            return
        if versions is not None:
            self._versions[name] = versions
        if versions:
            self._retries.pop(name, None)
        else:
            factor = period_factor(self._kube.cluster_size())
            backoff = self._retries.setdefault(name, Backoff(FIRST_RETRY * factor, LAST_RETRY * factor))
            self.queue.add_after(name, backoff.next())
