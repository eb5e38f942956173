"""The userspace datapath's table, in a real ovs-vswitchd."""

import pytest

from agent.core.conntrack.userspace import UserspaceTable
from agent.datapath.openflow.connection import Connection
from agent.datapath.pipeline.registers import ENDED_MARK
from tests.agent.conntrack.tables import SCTP, entry
from tests.agent.conntrack.test_reconciler import EVERY_KIND
from tests.support.ovs import OpenVSwitch, unique

pytestmark = pytest.mark.lab


async def test_each_kind_of_entry_is_marked_and_then_deleted_alone(tmp_path):
    with OpenVSwitch(tmp_path, unique("aoct")) as ovs:
        ovs.vsctl("add-br", "br-int", "--", "set", "bridge", "br-int", "datapath_type=netdev")
        connection = await Connection.open(ovs.bridge("br-int").removeprefix("unix:"))

        def send(message):
            connection.send(message(connection.next_xid()))
            return True

        async def marks():
            await connection.barrier()
            return {each.key: each.mark async for batch in table.scan() for each in batch}

        table = UserspaceTable(lambda: ovs.vswitchd_control, send)
        # This datapath tracks neither SCTP nor echo requests with a code.
        left = [each for each in EVERY_KIND if each.zone and each.protocol != SCTP and each.port & 0xFF != 5]
        unnamed = entry("10.0.0.1:0", "10.0.0.2:0", protocol=0)
        await table.mark_ended([unnamed, *left])
        await table.delete([unnamed])
        while left:
            assert await marks() == {each.key: ENDED_MARK.mask for each in (unnamed, *left)}
            await table.delete([left.pop()])
        assert await marks() == {unnamed.key: ENDED_MARK.mask}
        await connection.close()
