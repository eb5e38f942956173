"""``supportbundles`` of system.antrea.io, as Antrea v2.7 serves it in controller and agents."""

from __future__ import annotations

import asyncio
import os

from aiohttp import web

from apis.schemas import definitions
from apiserver.diagnostics.bundles import SupportBundles
from apiserver.endpoints import Answer, FunctionEndpoint, Functions
from apiserver.errors import bad_request, forbidden, not_found
from apiserver.request import Context
from apiserver.resources import Object, ResourceInfo, Subresource
from apiserver.responses.render import HEADERS

PIECE = 1 << 18  # bytes that are read at once
SYSTEM = "system.antrea.io"
SUPPORT_BUNDLES = ResourceInfo(
    SYSTEM,
    "v1beta1",
    "supportbundles",
    "SupportBundle",
    verbs=("create", "delete", "get"),
    has_table=False,
    not_found_name="supportBundle",
    subresources=(Subresource("download", "SupportBundle", ("get",)),),
    definitions=definitions(),
)


class SupportBundleEndpoint(FunctionEndpoint):
    def __init__(self, bundles: SupportBundles) -> None:
        super().__init__(SUPPORT_BUNDLES, Functions(get=self._get, create=self._create, delete=self._delete))
        self.subresources["download"] = self._download
        self._bundles = bundles

    def _document(self) -> Object:
        return {"kind": self.info.kind, "apiVersion": self.info.api_version, **self._bundles.state()}

    async def _get(self, ctx: Context, namespace: str, name: str) -> Answer:
        if name != self._bundles.name:
            raise not_found(self.info, name)
        return self._document()

    async def _create(self, ctx: Context, namespace: str, body: Object) -> Answer:
        name, only = body["metadata"].get("name", ""), self._bundles.name
        if name != only:  # the message names the wrong kind, like upstream
            raise forbidden("controllerinfos", SYSTEM, name, f'only resource name "{only}" is allowed')
        if not ctx.dry_run:
            try:
                self._bundles.collect(body.get("since") or "")
            except ValueError as error:
                raise bad_request(str(error)) from error
        return self._document()

    async def _delete(self, ctx: Context, namespace: str, name: str) -> Answer:
        if name != self._bundles.name:
            raise not_found(self.info, name)
        if not ctx.dry_run:
            self._bundles.clear()
        return {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 200}

    async def _download(self, ctx: Context, namespace: str, name: str, body: Object | None) -> Answer:
        archive = self._bundles.archive
        if archive is None:
            raise not_found(self.info, name)
        response = web.StreamResponse(headers={**HEADERS, "Content-Type": "application/tar+gz"})
        response.content_length = archive.size
        # Duplicate the descriptor: the bundle may be deleted or replaced during the download.
        descriptor = os.dup(archive.file.fileno())
        try:
            await response.prepare(ctx.http)
            for position in range(0, archive.size, PIECE):
                await response.write(await asyncio.to_thread(os.pread, descriptor, PIECE, position))
            await response.write_eof()
        finally:
            os.close(descriptor)
        return response
