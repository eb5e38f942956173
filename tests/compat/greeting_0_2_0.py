"""The example controller feature of 0.2.0, with its old names. tests/controller/test_feature.py runs it."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec
from aiohttp import web
from controller.feature import Feature
from controller.informers.tables import Metadata, Table
from controller.informers.watches import Watches
from controller.replicas.leader_tasks import Work

from apiserver.admission import Handler, refused
from apiserver.request import Context
from apiserver.server import ApiServer
from client.resources import NODES
from controller import features


class Node(msgspec.Struct):
    metadata: Metadata


class Greeting(Feature):
    gates = ("NodeIPAM",)  # borrowed, so that the test needs no gate of its own
    webhooks = ("/validate/greeting",)
    led = False

    def follow(self, watches: Watches) -> None:
        self.nodes = watches.add(Table(NODES, "Node", Node, lambda node: node.metadata.name))

    def serve(self, server: ApiServer) -> None:
        server.path("/greeting", self.greet)

    async def greet(self, ctx: Context) -> web.Response:
        return web.json_response({"hello": sorted(self.nodes.heard.values()), "led": self.led})

    def admit(self, path: str) -> Handler:
        return lambda request: refused(f"{len(self.nodes.objects)} Nodes have been greeted already")

    def duties(self) -> Mapping[str, Work]:
        return {"greeting": self.lead}

    async def lead(self) -> None:
        self.led = True


if __name__ == "__main__":
    features.FEATURES = (*features.FEATURES, Greeting)
    from controller.main import main

    main()
