"""Handle LocalChangeReviews. The event loop only moves bytes: a subprocess parses and computes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

import msgspec
from aiohttp import web

from apiserver import errors
from apiserver.endpoints import Functions
from apiserver.parsing.bodylimits import read_bytes
from apiserver.request import Context
from apiserver.resources import Object
from apiserver.responses import render
from apiserver.webhooks.workerprocess import TooCostly, run_in_subprocess
from client.errors import ApiError, ConnectionFailed
from client.resources import NAMESPACES
from client.rest import RestClient
from computation.whatif.validation import NAMESPACE
from controller.core.api.resources import LOCAL_CHANGE_REVIEWS
from controller.core.api.routes import RoutedEndpoint
from controller.features.whatif import worker
from controller.features.whatif.scheduler import Scheduler
from runtime import log
from runtime.quota import QuotaExceeded

logger = log.get("controller.whatif")

MAX_BODY_BYTES: Final = 2 << 20
MAX_STORED_BYTES: Final = 64 << 20
CPU_SECONDS: Final = 10
TIMEOUT_SECONDS: Final = 50  # with the time in the queue; kube-apiserver waits 60 s
_ASK_ADMINISTRATOR: Final = "ask a user with cluster-wide read access to run `antctl what-if`"


class ChangeReviews(RoutedEndpoint):
    def __init__(self, kube: RestClient, gate_enabled: Callable[[str], bool], scheduler: Scheduler) -> None:
        super().__init__(LOCAL_CHANGE_REVIEWS, Functions())
        self._kube = kube
        self._inputs = [each for each in worker.INPUTS if not each.gate or gate_enabled(each.gate)]
        self._scheduler = scheduler

    async def create(self, ctx: Context) -> web.StreamResponse:
        read_body = partial(read_bytes, ctx.http, MAX_BODY_BYTES)
        return render.plain_object(
            ctx, self.info, await self.review(ctx.info.namespace, ctx.user.name, read_body), 201
        )

    async def review(self, namespace: str, user: str, read_body: Callable[[], Awaitable[bytes]]) -> Object:
        """Run a LocalChangeReview and return the response. Raises StatusError.

        A slow or large request body delays only its own Namespace.
        """
        if not NAMESPACE.fullmatch(namespace):
            raise errors.bad_request("a LocalChangeReview needs a valid Namespace in its path")
        try:
            async with asyncio.timeout(TIMEOUT_SECONDS), self._scheduler.turn(namespace, user):
                work = partial(worker.run, namespace, await read_body())
                async with self._scheduler.workers:
                    status = await run_in_subprocess(
                        work, await self._list_inputs(namespace), cpu_seconds=CPU_SECONDS
                    )
        except QuotaExceeded as error:
            raise errors.StatusError(
                429, "TooManyRequests", str(error), headers={"Retry-After": "1"}
            ) from None
        except ValueError as error:
            raise errors.bad_request(str(error)[:1000]) from None
        except TooCostly:
            raise errors.bad_request(
                f"the review needs too much memory, or more than {CPU_SECONDS} s of processor time: "
                f"split the change, or {_ASK_ADMINISTRATOR}"
            ) from None
        except TimeoutError:
            raise errors.timeout(f"the review did not finish in {TIMEOUT_SECONDS} s: try again") from None
        except (ApiError, ConnectionFailed) as error:
            logger.warning(
                "Failed to list the inputs of a change review in Namespace %s: %s", namespace, error
            )
            raise errors.unavailable("the controller cannot read the Kubernetes API: try again") from None
        return {
            "kind": LOCAL_CHANGE_REVIEWS.kind,
            "apiVersion": LOCAL_CHANGE_REVIEWS.api_version,
            "metadata": {"namespace": namespace},
            "status": msgspec.json.decode(status),
        }

    async def _list_inputs(self, namespace: str) -> bytes:
        """Return a JSON object with the list of each resource. No other Namespace is read."""
        chunks: list[bytes] = []
        size = 0
        for each in self._inputs:
            path = each.resource.path(namespace=namespace if each.namespaced else "")
            query = {"fieldSelector": f"metadata.name={namespace}"} if each.resource is NAMESPACES else {}
            try:
                async with self._kube.stream(
                    path, query=query, headers={"Accept-Encoding": "identity"}
                ) as stream:
                    chunks += b"," if chunks else b"{", f'"{each.resource.full_name}":'.encode()
                    async for chunk in stream:
                        chunks.append(chunk)
                        size += len(chunk)
                        if size > MAX_STORED_BYTES:
                            raise errors.bad_request(
                                f"the Namespace's objects and the cluster's policies are larger than "
                                f"{MAX_STORED_BYTES >> 20} MiB: {_ASK_ADMINISTRATOR}"
                            )
            except ApiError as error:
                if error.status != 404 or not each.gate:  # 404: the CRD is not installed
                    raise
        return await asyncio.to_thread(b"".join, [*chunks, b"}"])
