"""Serve system.antrea.io: live controller info and support bundles."""

from __future__ import annotations

from aiohttp import web

from apiserver.diagnostics.bundles import SupportBundles
from apiserver.diagnostics.endpoint import SupportBundleEndpoint
from apiserver.endpoints import Answer, Endpoint, FunctionEndpoint, Functions
from apiserver.errors import not_found
from apiserver.request import Context
from apiserver.resources import Object
from controller.core.api import resources
from controller.features.infos.controller import NAME, ControllerInfo
from controller.features.infos.paths import FeatureGatesPath

GATES = "featuregates"


class ControllerInfoEndpoint(FunctionEndpoint):
    """Serves the controller info and its ``featuregates`` subresource.

    The subresource is not in discovery. antctl uses it when it cannot reach the controller directly.
    """

    def __init__(self, info: ControllerInfo, gates: FeatureGatesPath) -> None:
        super().__init__(resources.CONTROLLER_INFOS, _functions(info))
        self._gates = gates

    async def serve_subresource(self, ctx: Context) -> web.StreamResponse:
        if ctx.info.subresource != GATES or ctx.info.name != NAME or ctx.info.verb != "get":
            return await super().serve_subresource(ctx)
        return await self._gates.serve(ctx)


def endpoints(info: ControllerInfo, gates: FeatureGatesPath, bundles: SupportBundles) -> list[Endpoint]:
    return [ControllerInfoEndpoint(info, gates), SupportBundleEndpoint(bundles)]


def _functions(info: ControllerInfo) -> Functions:
    kind = resources.CONTROLLER_INFOS

    def document() -> Object:
        return {"kind": kind.kind, "apiVersion": kind.api_version, **info.document()}

    async def get(ctx: Context, namespace: str, name: str) -> Answer:
        if name != NAME:
            raise not_found(kind, name)
        return document()

    async def listing(ctx: Context, namespace: str) -> list[Object]:
        return [document()]

    return Functions(get=get, list=listing)
