"""start_ovs with the database that upstream Antrea's newer Open vSwitch has left."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path
from subprocess import Popen

import pytest

from agent.container import ovsdb_file, upstream_ovsdb
from agent.container.start_ovs import prepare_database
from agent.core.suricata import RETURN, TARGET, TARGET_OFPORT, links
from agent.datapath.ovs.bridge import OVSBridge
from agent.datapath.ovs.database import Database
from agent.host.netlink import Netlink
from runtime.errors import ConfigurationError
from tests.agent.upstream.state import write_newer_schema
from tests.support.ovs import SCHEMA, OpenVSwitch, run, unique
from tests.support.podnet import inside
from tests.support.waiting import wait_until

pytestmark = pytest.mark.lab

UPSTREAM_BRIDGE = """add-br br-int -- set Bridge br-int datapath_type=netdev external_ids:roundNum=2
-- add-port br-int antrea-gw0 -- set Interface antrea-gw0 type=internal
-- set Port antrea-gw0 external_ids:antrea-type=gateway
-- add-port br-int web-0-6156c2 -- set Port web-0-6156c2 external_ids:antrea-type=container""".split()  # noqa: SIM905


@pytest.fixture
def ovs(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OpenVSwitch]:
    with OpenVSwitch(tmp_path_factory.mktemp("up"), unique("updb")) as made:
        made.vsctl(*UPSTREAM_BRIDGE)
        yield made


def rows(path: Path, *tables: str) -> dict[str, dict[str, object]]:
    found = (row for table in tables for row in ovsdb_file.select(path, table))
    return {row["_uuid"][1]: {key: row[key] for key in row.keys() - {"_version"}} for row in found}


def test_newer_database_keeps_its_rows_in_both_directions(ovs: OpenVSwitch, tmp_path: Path) -> None:
    path, newer = ovs.run_dir / "conf.db", str(write_newer_schema(tmp_path / "newer.ovsschema"))
    ovs.kill_vswitchd()
    create = "--id=@t create Flow_Table name=a -- set Bridge br-int flow_tables:0=@t protocols=OpenFlow15"
    ovs.vsctl("--no-wait", "--", *create.split())
    ovs.kill_ovsdb()
    before = rows(path, "Open_vSwitch", "Bridge", "Port", "Interface")

    run("ovsdb-tool", "convert", str(path), newer)
    (table,) = ovsdb_file.select(path, "Flow_Table")
    (bridge,), port = ovsdb_file.select(path, "Bridge"), ovsdb_file.select(path, "Port")[0]
    protocols = ["set", ["OpenFlow15", "OpenFlow99"]]
    ovsdb_file.transact(
        path,
        [
            {"op": "insert", "table": "Novelty", "row": {"name": "new"}, "uuid-name": "new"},
            ovsdb_file.update("Bridge", bridge, novelty=["named-uuid", "new"], protocols=protocols),
            ovsdb_file.update("Port", port, tag=9999),
            ovsdb_file.update("Flow_Table", table, prefixes=["set", list("abcdef")]),
        ],
    )

    prepare_database(path, SCHEMA)
    assert [each.name for each in ovs.run_dir.glob("*conf.db.[dc]*")] == []
    assert rows(path, "Open_vSwitch", "Bridge", "Port", "Interface") == before
    assert ovsdb_file.select(path, "Flow_Table")[0]["prefixes"][1][:3] == ["a", "b", "c"]

    upstream_ovsdb.hand_back(path)
    run("ovsdb-tool", "convert", str(path), newer)  # as upstream's ovs-ctl does
    assert rows(path, "Open_vSwitch", "Bridge", "Port", "Interface").keys() == before.keys()


def test_userspace_switch_does_not_forward_on_upstreams_bridge(ovs: OpenVSwitch) -> None:
    ovs.vsctl("add-br", "br-phy", "--", "set", "Bridge", "br-phy", "datapath_type=netdev")
    ovs.kill_vswitchd()
    ovs.kill_ovsdb()
    options = ["--userspace", f"--run-dir={ovs.run_dir}", f"--log-dir={ovs.run_dir}"]
    with Popen(ovs.namespace.command(sys.executable, "-m", "agent.container.start_ovs", *options)) as process:
        try:
            flows = {
                name: wait_until(
                    lambda n=name: ovs.ofctl("dump-flows", ovs.bridge(n)), ignoring=AssertionError
                )
                for name in ("br-int", "br-phy")
            }
        finally:
            process.terminate()
    assert [name for name in flows if "NORMAL" in flows[name]] == ["br-phy"]


def test_hand_back_removes_only_this_agents_rows_and_keys(ovs: OpenVSwitch) -> None:
    path = ovs.run_dir / "conf.db"
    ovs.kill_vswitchd()
    ovs.vsctl("--no-wait", "add-port", "br-int", "mirror0")
    ovs.vsctl("--no-wait", "set", "Port", "mirror0", "external_ids:antrea-type=traffic-control")
    ovs.vsctl("--no-wait", "add-port", "br-int", "admin0", "tag=4094", "--", "add-br", "br-admin")
    ovs.kill_ovsdb()
    before = rows(path, "Bridge", "Port", "Interface")
    ovs.start_ovsdb()
    for command in (
        "set Bridge br-int external_ids:traffic-control=x",
        "set Port web-0-6156c2 external_ids:pod-uid=1 -- set Interface web-0-6156c2 ofport_request=7",
        "set Interface web-0-6156c2 type=afxdp options:xdp-mode=native",
        "set Port mirror0 tag=4094",
        f"add-port br-int {TARGET} -- set Port {TARGET} external_ids:antrea-type=traffic-control",
        "add-port br-int antrea-wire -- set Port antrea-wire external_ids:antrea-type=uplink",
        "add-port br-int antrea-live0 -- set Port antrea-live0 external_ids:antrea-type=liveness",
        "add-br antrea-underlay -- add-br br2 -- set Bridge br2 external_ids:antrea-type=secondary",
    ):
        ovs.vsctl("--no-wait", *command.split())
    with pytest.raises(ConfigurationError, match="lock"):
        upstream_ovsdb.hand_back(path)
    ovs.kill_ovsdb()
    for _ in range(2):
        assert "web-0-6156c2" in upstream_ovsdb.hand_back(path)
        assert rows(path, "Bridge", "Port", "Interface") == before


async def test_upstreams_layer7_ports_are_replaced(ovs: OpenVSwitch) -> None:
    for name in (TARGET, RETURN):
        ovs.vsctl("add-port", "br-int", name, "--", "set", "Interface", name, "type=internal")
    database = Database(ovs.run_dir)
    await database.connect()
    try:
        bridge = OVSBridge(database, datapath_type="netdev")
        with inside(ovs.namespace.path):
            host = Netlink()
            await links.ensure(bridge, host, 1450)
            assert await links.intact(bridge, host)
            host.close()
        assert [(port.type, port.ofport) for port in bridge.ports() if port.name == TARGET] == [
            ("", TARGET_OFPORT)
        ]
    finally:
        await database.close()
