"""Addresses and pods come and go; the flows themselves are held to recordings in test_recorded_flows."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_network
from pathlib import Path

from agent.datapath.pipeline.programmer import FlowProgrammer
from agent.features.egress.flows import EgressFlows
from agent.features.egress.model import Bandwidth, LocalIP, PodEgress
from apis.antrea.drops import DropReason
from tests.agent.pipeline.nodes import CLI0, NODE1, WEB0, ip
from tests.support.drops import dropping

NODE = replace(NODE1, egress=True, traffic_shaping=True)
A, B = ip("192.0.2.100"), ip("192.0.2.101")


def text(programmer: FlowProgrammer, owner: str) -> str:
    return "\n".join(flow.format(programmer.layout.names) for flow in programmer.flows(owner))


def test_who_is_held_back_leaves_as_soon_as_it_is_known_how(tmp_path: Path) -> None:
    programmer = FlowProgrammer("/nowhere", NODE, tmp_path)
    egress = EgressFlows(programmer, NODE)
    egress.hold_back([WEB0])
    [held] = text(programmer, "egress/held").splitlines()
    assert "table=EgressMark" in held
    assert f"in_port={WEB0.ofport}" in held
    assert held.endswith(dropping(DropReason.EGRESS_NOT_READY))
    egress.apply([], [])
    assert programmer.flows("egress/held") == ()


def test_an_exception_has_its_flow_for_as_long_as_it_is_named(tmp_path: Path) -> None:
    programmer = FlowProgrammer("/nowhere", NODE, tmp_path)
    egress = EgressFlows(programmer, NODE)
    first, both, second = (ip_network(f"198.51.100.{number}/30") for number in (0, 8, 16))
    egress.install_static([first, both])
    egress.install_static([both, second])
    assert programmer.flows(f"egress/except/{first}") == ()
    for cidr in (both, second):
        assert f"nw_dst={cidr}" in text(programmer, f"egress/except/{cidr}")


def test_what_is_not_named_again_ends(tmp_path: Path) -> None:
    programmer, followed = FlowProgrammer("/nowhere", NODE, tmp_path), []
    egress = EgressFlows(programmer, NODE, followed.append)
    limit = Bandwidth(1000, 2000)
    egress.apply(
        [LocalIP(A, 1, bandwidth=limit), LocalIP(B, 2)], [PodEgress(WEB0, A, 1), PodEgress(CLI0, B, 2)]
    )
    assert "set_field:0x1/0xff->pkt_mark" in text(programmer, f"egress/pod/{WEB0.name}/4")
    assert "meter:1" in text(programmer, f"egress/ip/{A}")

    # The marks are exchanged, and with them the meters' numbers; CLI0 is not selected any more.
    egress.apply([LocalIP(A, 2, bandwidth=limit), LocalIP(B, 1, bandwidth=limit)], [PodEgress(WEB0, A, 2)])
    assert "set_field:0x2/0xff->pkt_mark" in text(programmer, f"egress/pod/{WEB0.name}/4")
    assert "meter:2" in text(programmer, f"egress/ip/{A}")
    assert programmer.flows(f"egress/pod/{CLI0.name}/4") == ()

    # The address goes to another node.
    egress.apply([], [PodEgress(WEB0, A)])
    assert "set_field:192.0.2.100->tun_dst" in text(programmer, f"egress/pod/{WEB0.name}/4")
    assert programmer.flows(f"egress/ip/{A}") == ()
    assert followed == [set(), set(), {A}]


def test_only_the_changed_egress_has_its_flows_rebuilt(tmp_path: Path) -> None:
    programmer = FlowProgrammer("/nowhere", NODE, tmp_path)
    egress = EgressFlows(programmer, NODE)
    general = PodEgress(WEB0, A, 0, "general", ip_network("0.0.0.0/0"))
    kept = []
    for cidr in ("198.51.100.0/24", "203.0.113.0/24"):
        egress.apply([], [general, PodEgress(WEB0, B, 0, "partner", ip_network(cidr))])
        kept += programmer.flows(f"egress/pod/{WEB0.name}/4/general")
        assert f"nw_dst={cidr}" in text(programmer, f"egress/pod/{WEB0.name}/4/partner")
    assert kept[0] is kept[1]
