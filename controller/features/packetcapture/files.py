"""Relay capture files from the agents, so that users need neither exec rights nor a route to the Nodes."""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec
from aiohttp import web

from apis import pcapng
from apis.antrea.packetcaptures import AGENT_PATH, STARTED, PacketCapture
from apis.schemas import definitions
from apis.validation.formats import dns_subdomain
from apiserver import errors
from apiserver.endpoints import Answer, FunctionEndpoint, Functions
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo, Subresource
from apiserver.responses.render import HEADERS
from client.errors import ApiError, ConnectionFailed
from client.resources import PACKET_CAPTURES
from client.rest import RestClient
from controller.config.limits import SHARED_RESOURCES
from controller.core.api.resources import REACHABILITY
from controller.features.packetcapture.agents import AgentEndpoints
from runtime.quota import Quota, QuotaExceeded

PACKET_CAPTURE_FILES: Final = ResourceInfo(
    REACHABILITY,
    "v1alpha1",
    "packetcapturefiles",
    "PacketCaptureFile",
    verbs=("get",),
    has_table=False,
    subresources=(Subresource("download", "PacketCaptureFile", ("get",)),),
    definitions=definitions(),
)
MAX_DOWNLOADS: Final = 32  # at once; half are reserved for cluster-wide users
TIMEOUT: Final = 60.0  # seconds for one request, as in kube-apiserver


class FileRelay:
    def __init__(self, agents: AgentEndpoints, per_namespace: int) -> None:
        self._agents = agents
        self._downloads = Quota(
            "concurrent downloads",
            capacity=MAX_DOWNLOADS,
            reserved=MAX_DOWNLOADS // 2,
            per_namespace=per_namespace,
            setting="namespaceLimits.packetCaptureDownloads",
        )
        SHARED_RESOURCES.track("packet_capture_downloads", self._downloads.usage)

    async def send(self, ctx: Context, capture: PacketCapture) -> web.StreamResponse:
        """Stream the file, or the part that ``offset`` and ``limitBytes`` select. Raises StatusError."""
        node = capture.status.node_name
        if not node or not capture.status.is_true(STARTED):
            raise errors.StatusError(409, "Conflict", "the capture has not started: check its status")
        query = {key: ctx.query[key] for key in ("offset", "limitBytes") if key in ctx.query}
        response = web.StreamResponse(headers={**HEADERS, "Content-Type": pcapng.MEDIA_TYPE})
        try:
            self._downloads.acquire(id(ctx), ctx.info.namespace)
            async with (
                asyncio.timeout(TIMEOUT),
                RestClient(await self._agents.get(node)) as agent,
                agent.stream(AGENT_PATH, query={**query, "uid": capture.metadata.uid}) as chunks,
            ):
                await response.prepare(ctx.http)
                async for chunk in chunks:
                    await response.write(chunk)
        except QuotaExceeded as error:
            raise errors.StatusError(429, "TooManyRequests", str(error)) from error
        except (ApiError, ConnectionFailed, TimeoutError) as error:
            if not response.prepared:
                raise _status_error(node, error) from error
            if ctx.http.transport is not None:
                ctx.http.transport.abort()  # a regular end would pass for a complete file
        finally:
            self._downloads.release(id(ctx))
        return response


def _status_error(node: str, error: Exception) -> errors.StatusError:
    if isinstance(error, ApiError) and error.status in (400, 404):
        return errors.StatusError(error.status, error.reason, f"Node {node}: {error}")
    return errors.unavailable(
        f"antrea-controller cannot download from the agent of Node {node}: {str(error) or 'timed out'}. "
        "Check that the agent runs with the feature gate PacketCapture and that its apiPort is reachable"
    )


class PacketCaptureFiles(FunctionEndpoint):
    """Serves the file of any PacketCapture. A custom resource cannot have a download subresource itself."""

    def __init__(self, kube: RestClient, relay: FileRelay) -> None:
        super().__init__(PACKET_CAPTURE_FILES, Functions(get=self._get))
        self.subresources["download"] = self._download
        self._kube = kube
        self._relay = relay

    async def _get(self, ctx: Context, namespace: str, name: str) -> Object:
        capture = await self._find(name)
        return {
            "kind": self.info.kind,
            "apiVersion": self.info.api_version,
            "metadata": {"name": name, "creationTimestamp": capture.metadata.creation_timestamp},
            "nodeName": capture.status.node_name,
        }

    async def _download(self, ctx: Context, namespace: str, name: str, body: Object | None) -> Answer:
        return await self._relay.send(ctx, await self._find(name))

    async def _find(self, name: str) -> PacketCapture:
        """Read the object directly: a cache could be older than the status that the client has seen."""
        if dns_subdomain(name):
            raise errors.not_found(self.info, name)
        try:
            return msgspec.json.decode(await self._kube.get(PACKET_CAPTURES.path(name)), type=PacketCapture)
        except (ApiError, ConnectionFailed) as error:
            if isinstance(error, ApiError) and error.status == 404:
                raise errors.not_found(self.info, name) from error
            raise errors.unavailable(f"antrea-controller cannot read the PacketCapture: {error}") from error
