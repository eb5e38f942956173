"""The agent owns exactly the secondary bridges that it creates, also if an administrator acts meanwhile."""

import pytest

from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database
from agent.features.secondarynetwork.bridge import BridgeSpec, SecondaryBridge
from agent.host.netlink import Netlink
from tests.support.ovs import OpenVSwitch, unique
from tests.support.podnet import inside
from tests.support.waiting import eventually

pytestmark = pytest.mark.lab

SPEC = BridgeSpec("br-second", {}, multicast_snooping=True)


class InterruptedDatabase(Database):
    """Runs ``interruption`` after the caller has prepared its next transaction, and before that starts."""

    interruption = None

    async def transact(self, *commands, **options):
        interruption, self.interruption = self.interruption, None
        if interruption:
            await interruption()
        return await super().transact(*commands, **options)


@pytest.fixture
def ovs(tmp_path_factory):
    with OpenVSwitch(tmp_path_factory.mktemp("s"), unique("sec")) as made, inside(made.namespace.path):
        yield made


@pytest.fixture
async def database(ovs):
    made = InterruptedDatabase(ovs.run_dir, timeout=60)
    await made.connect(patience=60)
    yield made
    await made.close()


@pytest.fixture
async def bridge(database):
    netlink = Netlink()
    yield SecondaryBridge(OVSBridge(database, datapath_type="netdev"), netlink, ())
    netlink.close()


def settings(ovs):
    return ovs.vsctl(
        "get", "Bridge", SPEC.name, "datapath_type", "external_ids", "mcast_snooping_enable"
    ).split()


async def test_a_bridge_deleted_during_a_reconciliation_is_recreated_as_the_agents_own(ovs, database, bridge):
    async def delete():
        ovs.vsctl("del-br", SPEC.name)
        await eventually(lambda: database.find("Bridge", SPEC.name) is None)

    await bridge.apply(SPEC)
    database.interruption = delete
    await bridge.apply(SPEC)
    assert database.interruption is None
    assert settings(ovs) == ["netdev", "{antrea-type=secondary}", "true"]

    await bridge.apply(None)
    assert ovs.vsctl("list-br").split() == []


async def replace_with_an_administrators_bridge(ovs, database):
    ovs.vsctl("--if-exists", "del-br", SPEC.name)
    columns = ("datapath_type=netdev", "external_ids:owner=admin")
    ovs.vsctl("add-br", SPEC.name, "--", "set", "Bridge", SPEC.name, *columns)
    await eventually(lambda: database.has_columns("Bridge", SPEC.name, {"external_ids": {"owner": "admin"}}))


async def test_a_bridge_added_during_a_reconciliation_remains_the_administrators(ovs, database, bridge):
    database.interruption = lambda: replace_with_an_administrators_bridge(ovs, database)
    await bridge.apply(SPEC)
    assert settings(ovs) == ["netdev", "{owner=admin}", "true"]

    await bridge.apply(None)
    assert ovs.vsctl("list-br").split() == [SPEC.name]


async def test_a_bridge_replaced_during_its_removal_is_kept(ovs, database, bridge):
    await bridge.apply(SPEC)
    database.interruption = lambda: replace_with_an_administrators_bridge(ovs, database)
    await bridge.apply(None)
    assert ovs.vsctl("list-br").split() == [SPEC.name]
