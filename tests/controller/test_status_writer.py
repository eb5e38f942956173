"""A status is written whichever comes first: the answer to a write, or the watch's word of a later change."""

import asyncio
import json

import msgspec
import pytest

from client.errors import ApiError
from client.resources import CLUSTER_POLICIES
from controller.core.status.writer import Statuses, Target

TARGET = Target(CLUSTER_POLICIES, "", "p")


class Said(msgspec.Struct):
    generation: int


@pytest.mark.parametrize("watch_is_first", [False, True])
@pytest.mark.usefixtures("virtual_time")
async def test_edit_right_after_a_write_gets_its_status(watch_is_first):
    written = []

    class Api:
        version = 1

        async def patch(self, path, body):
            if body["metadata"]["resourceVersion"] != str(self.version):
                raise ApiError(409, "Conflict", "the object has been modified")
            self.version += 1
            written.append(body["status"]["generation"])
            answer = json.dumps({"metadata": {"resourceVersion": str(self.version)}}).encode()
            if len(written) == 1:
                edit() if watch_is_first else asyncio.get_running_loop().call_soon(edit)
            return answer

    def edit():
        api.version += 1
        statuses.seen(TARGET, Said(1), str(api.version))
        statuses.due(TARGET, lambda: Said(2))

    api = Api()
    statuses = Statuses(api)
    statuses.seen(TARGET, None, "1")
    statuses.due(TARGET, lambda: Said(1))
    running = asyncio.create_task(statuses.run())
    await asyncio.sleep(1)
    assert not running.done()
    running.cancel()
    assert written == [1, 2]
