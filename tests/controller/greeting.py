"""``antrea-controller`` with a feature that no other file knows: see test_feature.py."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
from aiohttp import web

from apis.kubernetes.meta import IdentityMeta
from apiserver.admission import Handler, refused
from apiserver.request import Context
from apiserver.server import ApiServer
from client.leaderelection.leader_tasks import Work
from client.resources import NODES
from controller import registry
from controller.core.feature import Feature
from controller.core.informers.tables import Table
from controller.core.informers.watches import Watches


class Node(msgspec.Struct):
    metadata: IdentityMeta


class Greeting(Feature):
    gates = ("NodeIPAM",)  # borrowed, so that the test needs no gate of its own
    webhooks = ("/validate/greeting",)
    led = False

    def add_watches(self, watches: Watches) -> None:
        self.nodes = watches.add(Table(NODES, "Node", Node, lambda node: node.metadata.name))

    def serve(self, server: ApiServer) -> None:
        server.path("/greeting", self.greet)

    async def greet(self, ctx: Context) -> web.Response:
        return web.json_response({"hello": sorted(self.nodes.heard.values()), "led": self.led})

    def admit(self, path: str) -> Handler:
        return lambda request: refused(f"{len(self.nodes.objects)} Nodes have been greeted already")

    def leader_tasks(self) -> Mapping[str, Work]:
        return {"greeting": self.lead}

    async def lead(self) -> None:
        self.led = True


if __name__ == "__main__":
    registry.FEATURES = (*registry.FEATURES, Greeting)
    from controller.main import main

    main()
