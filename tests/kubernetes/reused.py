"""One control plane for many tests in turn: starting it and defining the CRDs takes longer than most of them.

After each turn etcd is put back to what it held before the first. To kube-apiserver these are ordinary writes
of another replica, and no finalizer or webhook stands in their way.
"""

from __future__ import annotations

import asyncio
import base64
import os
import shutil
from collections.abc import AsyncIterator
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
_AT_ONCE = 128  # etcd's limit for a transaction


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
            self._original = await self._stored()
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
        """Until it stays so: controllers may be in the middle of a write."""
        while (stored := await self._stored()) != self._original:
            changes = [{"request_delete_range": {"key": key}} for key in stored if key not in self._original]
            changes += [
                {"request_put": {"key": key, "value": value}}
                for key, value in self._original.items() - stored.items()
            ]
            for first in range(0, len(changes), _AT_ONCE):
                await self._etcd("txn", {"success": changes[first : first + _AT_ONCE]})
            await asyncio.sleep(0.1)

    async def _stored(self) -> dict[str, str]:
        return {entry["key"]: entry["value"] for entry in (await self._etcd("range", _ALL))["kvs"]}

    async def _etcd(self, call: str, request: Any) -> Any:
        url = f"http://127.0.0.1:{self._etcd_port}/v3/kv/{call}"
        async with aiohttp.request("POST", url, json=request, raise_for_status=True) as answer:
            return await answer.json()
