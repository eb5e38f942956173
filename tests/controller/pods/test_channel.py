"""The agents' WebSocket and watch, against a real controller."""

from __future__ import annotations

import msgspec
import pytest
from aiohttp import WSMsgType

from apis.controlplane import holds
from client.errors import ApiError
from client.resources import PODS
from tests.controller.control_plane import running, watching
from tests.controller.test_native_policies import node

pytestmark = pytest.mark.daemons


async def test_the_channel_refuses_invalid_messages_and_the_watch_an_older_state(tmp_path):
    async with running(tmp_path) as plane:

        def channel():
            return plane.direct.websocket(holds.PATH, {"nodeName": "n1"}, 1 << 20)

        async def watch(version):
            query = {holds.PARAMETER: "1", holds.MIN_VERSION: str(version)}
            async with watching(plane.direct, holds.PATH, nodeName="n1", **query) as events:
                return (await events.next())[0]

        for invalid in (
            {"type": "Other"},
            holds.AddressQuery(("x",)),
            holds.Claims((holds.Claim("c", "default", "p", ("x",)),)),
            holds.Acknowledgement(holds.Position(-1)),
        ):
            async with channel() as socket:
                await socket.send_bytes(msgspec.json.encode(invalid))
                assert (await socket.receive()).type is WSMsgType.CLOSE
        async with channel() as socket:
            for number in range(5):  # together they exceed the limit for a request's headers
                query = msgspec.json.encode(holds.AddressQuery(("10.0.0.2",), number=number))
                await socket.send_bytes(query + b" " * 20_000)
                response = msgspec.json.decode(await socket.receive_bytes(), type=holds.FromController)
                assert response == holds.FreshAddresses(("10.0.0.2",), number)
        assert "Traceback" not in plane.log("controller")

        await plane.create(node("n1"))  # advances the API's version without a Pod event
        latest = int((await plane.json(PODS.path()))["metadata"]["resourceVersion"])
        assert await watch(1) == "BOOKMARK"
        with pytest.raises(ApiError, match="watch of Pods is behind"):
            await watch(latest)
        assert await watch(latest + 10**12) == "BOOKMARK", "etcd was restored from a backup"
