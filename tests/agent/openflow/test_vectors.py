"""Every message that os-ken encodes, we encode the same, byte for byte
(tests/data/openflow/make_vectors.py)."""

from __future__ import annotations

import ipaddress
import json
from pathlib import Path

import pytest

from agent.datapath.openflow.codec import actions as a
from agent.datapath.openflow.codec import fields as f
from agent.datapath.openflow.codec import match as m
from agent.datapath.openflow.codec import messages as msg
from agent.datapath.openflow.codec.flow import Flow
from agent.datapath.openflow.codec.messages import BundleControl, FlowCommand

VECTORS = json.loads((Path(__file__).parents[2] / "data/openflow/os-ken.json").read_text())
XID = VECTORS["xid"]
COOKIE = 0x1020000000000
ip = ipaddress.ip_address


def flow(
    match: bytes,
    *actions: bytes,
    goto: int | None = None,
    priority: int = 200,
    command: int = FlowCommand.ADD,
) -> bytes:
    made = Flow.of(8, priority, match, a.instructions(*actions, goto_table=goto), COOKIE)
    cookie = COOKIE if command == FlowCommand.ADD else 0
    return msg.flow_mod(XID, FlowCommand(command), made.key, made.body, cookie)


OURS: dict[str, bytes] = {
    "echo request": msg.echo_request(XID, b"abc"),
    "barrier": msg.barrier_request(XID),
    "features": msg.features_request(XID),
    "set config": msg.set_config(XID),
    "role": msg.role_request(XID, 1),
    "bundle open": msg.bundle_control(XID, 7, BundleControl.OPEN_REQUEST),
    "flow description": msg.flow_desc_request(XID),
    "group description": msg.group_desc_request(XID),
    "port description": msg.port_desc_request(XID),
    "drop": flow(b"", priority=0),
    "goto": flow(m.in_port(32769), goto=9),
    "tcp port": flow(m.tp_dst(6, 80), goto=9),
    "port range": flow(m.tp_dst(6, 8000, 0xFFC0), goto=9),
    "sctp port": flow(m.tp_dst(132, 9000, version=6), goto=9),
    "network": flow(m.nw_src(ipaddress.ip_network("10.77.0.0/16")), goto=9),
    "network 6": flow(m.nw_dst(ipaddress.ip_network("fd00:1::/32")), goto=9),
    "neighbour solicitation": flow(m.icmp(135, 0, version=6), a.output(a.NORMAL)),
    "arp": flow(
        m.match(m.arp_sha("d2:01:93:35:44:9c"), m.arp_spa(ip("10.77.1.3")), m.arp(), m.in_port(1)), goto=9
    ),
    "mac": flow(
        m.match(m.dl_dst("aa:bb:cc:dd:ee:ff"), m.dl_src("d2:01:93:35:44:9c")),
        a.set_mac(f.ETH_SRC, "82:75:0d:08:31:00"),
        a.dec_ttl(),
        goto=12,
    ),
    "group": flow(b"", a.group(5)),
    "meter": flow(b"", a.meter(256)),
    "vlan": flow(b"", a.push_vlan(), a.pop_vlan()),
    "conjunction clause": flow(m.nw_src(ip("10.77.2.2")), a.conjunction(18, 1, 3)),
    "conjunction id": flow(m.match(m.ip(), m.conj_id(18)), a.resubmit(20)),
    "ct": flow(m.ip(), a.ct(65520, table=17, commit=True, execute=a.set_field(f.CT_MARK, 0x10, 0x10))),
    "ct nat": flow(m.ip(), a.ct(65520, table=6, nat=a.nat())),
    "move": flow(b"", a.move(f.ETH_SRC, f.ETH_DST)),
    "register": flow(b"", a.load(5, 18), a.load(0, 0x200000, 0x600000)),
    "tunnel": flow(b"", a.set_address(f.TUN_DST, ip("192.0.2.2"))),
    "delete strict": flow(m.ip(), command=FlowCommand.DELETE_STRICT),
    "group all": msg.group_mods(
        lambda: XID, msg.GROUP_ADD, msg.Group(3, msg.GROUP_ALL, (msg.Bucket(a.output(1)),))
    )[0],
    "meter mod": msg.meter_mod(XID, msg.METER_ADD, msg.Meter(256, 5000, 10000)),
    "to the agent": flow(b"", a.meter(256), a.controller(1, b"\x01\x03")),
    "to the agent, paused": flow(b"", a.controller(1, b"\x02", pause=True), goto=26),
    "packet-in format": msg.set_packet_in_format(XID),
    "packet out": msg.packet_out(XID, bytes(14), a.output(a.TABLE), m.in_port(a.CONTROLLER)),
}

# What os-ken writes otherwise, and why both are right.
DIFFERENCES = {
    "mac": "os-ken orders fields by number (destination first), OVS writes the source first",
}


def test_every_vector_has_a_counterpart() -> None:
    assert set(OURS) == set(VECTORS["messages"])


@pytest.mark.parametrize("name", sorted(OURS))
def test_as_os_ken_encodes_it(name: str) -> None:
    theirs = bytes.fromhex(VECTORS["messages"][name])
    if name in DIFFERENCES:
        assert sorted(OURS[name]) == sorted(theirs)
        assert OURS[name] != theirs, f"{name} is equal by now: remove it from DIFFERENCES"
    else:
        assert OURS[name].hex() == theirs.hex()
