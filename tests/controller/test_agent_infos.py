"""AntreaAgentInfos follow the Nodes, also when a Node changes during a request."""

import asyncio

from controller.features.infos.agents import AgentInfos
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
