"""API endpoints that respond with 404 instead of 405 for paths that a resource does not have."""

from __future__ import annotations

from aiohttp import web

from apiserver.endpoints import FunctionEndpoint
from apiserver.errors import no_such_resource
from apiserver.request import Context

_OF_ONE = frozenset({"get", "update", "patch", "delete"})
_OF_ALL = frozenset({"list", "create", "watch", "deletecollection"})


class RoutedEndpoint(FunctionEndpoint):
    """Responds with 404, not 405, to a path that none of the resource's verbs uses.

    Get-only kinds have no collection path, and create-only kinds have no object paths.
    """

    async def serve(self, ctx: Context) -> web.StreamResponse:
        used = _OF_ONE if ctx.info.name else _OF_ALL
        if not used.intersection(self.info.verbs):
            raise no_such_resource()
        return await super().serve(ctx)
