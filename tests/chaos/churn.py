"""Create and delete objects continuously. Names are never reused, so state that is kept by name piles up."""

from __future__ import annotations

import asyncio
import itertools
from collections import deque
from contextlib import suppress

from client.errors import ApiError, ConnectionFailed
from client.rest import RestClient
from lab.apply import Applier, Document
from lab.pods import pod
from tests.chaos.pools import with_pools
from tests.chaos.schedule import NODES
from tests.e2e.upgrades import document, pods

INTERVAL = 2.0  # seconds between new objects
LIVE_OBJECTS = 10


def _application(number: int) -> list[Document]:
    """Build objects that share groups and priorities with the permanent policies, but change no verdict."""
    name = f"churn-{number}"
    own = pods(name=name)
    rule = {"action": "Drop", "from": [own], "ports": [{"port": 1000 + number % 9000}]}
    native = {"tier": "chaos", "priority": 1 + number * 0.37 % 9, "appliedTo": [pods()], "ingress": [rule]}
    isolating = {**own, "ingress": [{"from": [pods(role="client")]}]}
    client = pod(name, {"name": name, "role": "client"}, node=NODES[number % len(NODES)])
    return [
        with_pools(client) if number % 2 else client,
        document("NetworkPolicy", name, isolating, "networking.k8s.io/v1"),
        document("ClusterNetworkPolicy", name, native),
        document(
            "Service", name, {"type": "NodePort", "selector": {"name": name}, "ports": [{"port": 80}]}, "v1"
        ),
        document("Egress", name, {"appliedTo": own, "externalIPPool": "pool"}),
    ]


class Churn:
    def __init__(self, client: RestClient) -> None:
        self.created = 0
        self.paused = asyncio.Lock()  # hold it to pause the churn
        self._applier = Applier(client)
        self._live: deque[Document] = deque()

    async def run(self) -> None:
        """Run until cancelled. Requests may fail, because the API and the webhooks are fault targets."""
        for manifest in itertools.chain.from_iterable(map(_application, itertools.count())):
            async with self.paused:
                with suppress(ApiError, ConnectionFailed):
                    await self.shrink(LIVE_OBJECTS - 1)
                    self._live.append(manifest)  # a request that fails may still take effect
                    await self._applier.apply(manifest)
                    self.created += 1
            await asyncio.sleep(INTERVAL)

    async def shrink(self, count: int = 0) -> bool:
        """Delete the oldest objects until ``count`` are left, and return True."""
        while len(self._live) > count:
            await self._applier.delete(self._live[0])
            self._live.popleft()
        return True
