"""AntreaAgentInfos follow the Nodes, also when a Node changes during a request."""

import asyncio
import json

import pytest

from controller.features.infos.agents import RECOUNT, AgentInfos
from tests.support.waiting import eventually


async def test_a_node_that_is_deleted_while_its_info_is_created_leaves_no_info():
    deleted = []

    class Client:
        async def get(self, path):
            return b"{}"

        async def create(self, path, document):
            infos.seen(("", "n1"), None)

        async def delete(self, path):
            deleted.append(path)

    infos, listed = AgentInfos(Client()), asyncio.Event()
    infos.seen(("", "n1"), object())
    listed.set()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(infos.run(listed))
        await eventually(lambda: deleted, "the AntreaAgentInfo is deleted")
        task.cancel()
    assert deleted == ["/apis/crd.antrea.io/v1beta1/antreaagentinfos/n1"]


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize(("metadata", "lists"), [({"remainingItemCount": 1}, 1), ({}, 4)])
async def test_objects_are_listed_at_most_once_a_period_if_their_count_is_not_reported(metadata, lists):
    items, full_lists = [{"metadata": {"name": name}} for name in ("n1", "n2")], []

    class Client:
        async def get(self, path, query=None):
            await asyncio.sleep(0.1)
            if query:
                return json.dumps({"metadata": {"continue": "next", **metadata}, "items": items[:1]})
            full_lists.append(path)
            return json.dumps({"metadata": {}, "items": items})

    infos, listed = AgentInfos(Client()), asyncio.Event()
    for name in ("n1", "n2"):
        infos.seen(("", name), object())
    listed.set()
    async with asyncio.TaskGroup() as group:
        task = group.create_task(infos.run(listed))
        await asyncio.sleep(3.5 * RECOUNT)
        task.cancel()
    assert len(full_lists) == lists
