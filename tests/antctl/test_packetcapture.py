"""How ``antctl packetcapture`` reads its flags. tests/e2e/test_packetcapture.py runs it."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.commands.packetcapture import _check_output
from antctl.connections.arguments import SERVICE
from antctl.errors import CommandError
from antctl.packetcapture import flow, request
from antctl.packetcapture.diagnosis import diagnose


def specs(flags: dict[str, str]) -> list[dict[str, Any]]:
    return request.specs({"source": "a", "namespace": "shop", **flags}, 60, lambda *_: ["10.96.0.9"])


@pytest.mark.parametrize(
    ("text", "family", "protocol", "header"),
    [
        ("", 4, None, None),
        ("ipv6,icmp", 6, 58, None),
        ("udp_src=0x35, udp_dst=9", 4, 17, {"udp": {"srcPort": 53, "dstPort": 9}}),
        ("ipv6,tcp,tcp_flags=+syn-ack", 6, 6, {"tcp": {"flags": [{"value": 2, "mask": 18}]}}),
        ("icmp,icmp_type=3,icmp_code=1", 4, 1, {"icmp": {"messages": [{"type": 3, "code": 1}]}}),
        ("icmpv6,icmpv6_type=icmpv6-echo", 6, 58, {"icmpv6": {"messages": [{"type": "icmpv6-echo"}]}}),
    ],
)
def test_flows(text: str, family: int, protocol: int | None, header: Any) -> None:
    expected = {"ipFamily": f"IPv{family}", "protocol": protocol, "transportHeader": header}
    assert flow.parse(text) == {key: value for key, value in expected.items() if value}


def test_an_ipv6_address_selects_the_family_and_gives_a_valid_name() -> None:
    flags = {"source": "fd00::", "destination": "bank/b"}
    [spec] = specs(flags)
    assert (spec["packet"], spec["capturePoint"]) == ({"ipFamily": "IPv6"}, "Destination")
    assert request.name(flags) == "fd00-bank-b"


def test_a_service_means_its_cluster_ip() -> None:
    assert specs({"destination": "shop/web", SERVICE: ""})[0]["destination"] == {"ip": "10.96.0.9"}


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ({"source": "10.0.0.1"}, "one of source and destination must be a Pod"),
        ({"destination": "a/b/c"}, "destination should be in the format"),
        ({"number": "0"}, "larger than 0"),
        ({"number": "2147483648"}, "at most"),
        ({"direction": "Up"}, "invalid direction"),
        ({"capture-point": "Middle"}, "invalid capture point"),
        ({"capture-point": "Both"}, "a destination Pod must be specified"),
        ({"flow": "tcp,tcp_dts=80"}, "tcp_dts=80 is not valid in flow"),
        ({"flow": "tcp,udp_dst=53"}, "exclude each other"),
        ({"flow": "tcp_dst=65536"}, "from 0 to 65535"),
        ({"flow": "tcp_flags=syn"}, "invalid TCP flag"),
        ({"flow": "icmp_code=1"}, "icmp_type must be specified"),
        ({"flow": "icmp_type=ping"}, "unknown icmp_type"),
        ({"flow": "ipv6", "destination": "10.0.0.1"}, "not an IPv6 address"),
        ({"flow": "ipv6", "destination": "shop/web", SERVICE: ""}, "no IPv6 ClusterIP"),
    ],
)
def test_mistakes_are_explained(flags: dict[str, str], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        specs(flags)


def test_an_output_file_is_neither_made_a_directory_nor_overwritten(tmp_path: Path) -> None:
    file = tmp_path / "new" / "web.pcapng"
    _check_output(str(file))
    assert list(file.parent.iterdir()) == []
    file.touch()
    with pytest.raises(CommandError, match="exists: remove it"):
        _check_output(str(file))


@pytest.mark.parametrize(
    ("fields", "denied", "captured", "expected"),
    [
        ("udp_dst=53", "egress", {"Source": 2}, "new connections (UDP port 53) stop as they leave shop/a"),
        ("icmp", "ingress", {"Destination": 0}, "new connections (ICMP) stop before shop/b"),
        ("", "ingress", {"Destination": 2}, ""),  # packets do arrive
        ("tcp_src=80", "ingress", {"Source": 2}, ""),  # replies
        ("", "", {"Source": 2}, ""),
        ("", None, {"Source": 2, "Destination": 0}, "packets were seen at shop/a, but none at shop/b"),
    ],
)
def test_a_timeout_says_where_packets_stop(
    fields: str, denied: str | None, captured: dict[str, int], expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def ask(*_: object) -> dict[str, Any]:
        if denied is None:
            raise CommandError("forbidden")
        sides = {
            side: {"verdict": "Denied" if side == denied else "Allowed", "reason": "a rule"}
            for side in ("egress", "ingress")
        }
        return {"status": {"verdict": "Denied" if denied else "Allowed", **sides}}

    monkeypatch.setattr("antctl.connections.question.ask", ask)
    [spec] = specs({"destination": "b", "flow": fields})
    assert diagnose(Session(Mode("controller", in_pod=False)), spec, captured).partition(":")[0] == expected
