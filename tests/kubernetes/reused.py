"""One control plane for many tests in turn: starting it and defining the CRDs takes longer than most of them.

After each turn etcd is put back to what it held before the first. To kube-apiserver these are ordinary writes
of another replica, and no finalizer or webhook stands in their way.
"""

from __future__ import annotations

import asyncio
import base64
import os
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from typing import Any

import aiohttp

from client import kubeconfig
from client.rest import RestClient
from tests.kubernetes import definitions
from tests.kubernetes.cluster import Cluster

_ALL = {
    "key": base64.b64encode(b"/registry/").decode(),
    "range_end": base64.b64encode(b"/registry0").decode(),
}
_Call = Callable[[str, Any], Awaitable[Any]]


class ReusedCluster(Cluster):
    has_definitions = True
    _in_use = False
    _original: dict[str, str]

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[Cluster]:
        """With the project's CRDs, empty logs, and a client of the running loop."""
        assert not self._in_use, "the tests of a file take either `cluster` or `shared_cluster`"
        if self.processes:
            self.kube = RestClient(await kubeconfig.load(str(self.kubeconfig)))
        else:
            await self.start()
            definitions.install(self)
            async with self._etcd() as call:
                self._original = await _read_all(call)
        shutil.rmtree(self.directory / ".kube", ignore_errors=True)  # kubectl's cache
        for log in self.directory.glob("*.log"):
            os.truncate(log, 0)
        self._in_use = True
        try:
            yield self
        finally:
            self._in_use = False
            await self.kube.close()
            await self._rewind()

    async def _rewind(self) -> None:
        """Restore etcd until it stays unchanged, because controllers may be in the middle of a write.

        Each key gets its own revision. A watch resumes after the revision of its last event, so a watch that
        breaks within a transaction loses the rest, and the watcher's cache stays wrong.
        """
        async with self._etcd() as call:
            while (stored := await _read_all(call)) != self._original:
                for key in stored.keys() - self._original.keys():
                    await call("deleterange", {"key": key})
                for key, value in self._original.items() - stored.items():
                    await call("put", {"key": key, "value": value})
                await asyncio.sleep(0.1)

    @asynccontextmanager
    async def _etcd(self) -> AsyncIterator[_Call]:
        async with aiohttp.ClientSession(self.etcd_url, raise_for_status=True) as session:

            async def call(method: str, request: Any) -> Any:
                async with session.post(f"/v3/kv/{method}", json=request) as response:
                    return await response.json()

            yield call


async def _read_all(call: _Call) -> dict[str, str]:
    return {entry["key"]: entry["value"] for entry in (await call("range", _ALL))["kvs"]}
