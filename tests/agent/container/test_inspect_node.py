"""What inspect_node finds on a host: other CNI plugins, missing modules and ports in use."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent import config
from agent.container import prerequisites
from agent.container.inspect_node import MAX_REPORT, encode, is_same_directory, other_plugins


def test_only_other_pod_networks_are_reported(tmp_path: Path) -> None:
    files = {
        "00-multus.conf": '{"type": "multus-shim"}',
        "05-cilium.conflist": '{"plugins": [{"type": "cilium-cni"}, {"type": "portmap"}]}',
        "10-antrea.conflist": '{"plugins": [{"type": "antrea"}]}',
        "10-flannel.conf": '\ufeff{"type": "flannel"}\r\n',
        "20-empty.json": "",
        "30-old.conflist.bak": '{"type": "calico"}',
        "99-loopback.conf": '{"type": "loopback"}',
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    assert other_plugins(tmp_path) == {
        "05-cilium.conflist": "cilium-cni",
        "10-flannel.conf": "flannel",
        "20-empty.json": "an unreadable configuration",
    }
    assert other_plugins(tmp_path / "missing") == {}


@pytest.mark.parametrize(
    ("settings", "modules", "udp_ports"),
    [
        ("", {"veth"}, {6081, 10351}),
        ("tunnelType: gre", {"veth", "ip_gre"}, {10351}),
        ("{tunnelType: vxlan, tunnelPort: 8472}", {"veth"}, {8472, 10351}),
        ("ovsDatapathType: netdev", {"veth", "tun"}, {10351}),
        ("trafficEncryptionMode: wireGuard", {"veth"}, {6081, 10351, 51820}),
        ("trafficEncapMode: noEncap", {"veth"}, {10351}),
        ("{trafficEncapMode: noEncap, tunnelType: gre}", {"veth"}, {10351}),
        ("trafficEncapMode: networkPolicyOnly", set(), set()),
    ],
)
def test_requirements_follow_the_settings(settings: str, modules: set[str], udp_ports: set[int]) -> None:
    parsed = config.parse(settings, "test")
    assert set(prerequisites.modules(parsed)) == modules
    assert {port for protocol, port in prerequisites.ports(parsed) if protocol == "UDP"} == udp_ports
    assert ("UDP", 6081) not in prerequisites.ports(parsed, ["genev_sys_6081"])


BUSY_NODE = """
import socket, subprocess
from agent.container.inspect_node import main
subprocess.run("ip link add flannel.1 type veth peer name br-int".split(), check=True)
subprocess.run("ip link set lo up".split(), check=True)
api, tunnel = socket.create_server(("", 10350)), socket.socket(type=socket.SOCK_DGRAM)
tunnel.bind(("", 6081))
main()
"""


@pytest.mark.lab
@pytest.mark.parametrize(("installed", "ports"), [("", ["10350", "6081"]), ("tunnelType: vxlan", ["6081"])])
def test_report_names_foreign_ports_devices_and_missing_modules(
    tmp_path: Path, installed: str, ports: list[str]
) -> None:
    (modules := tmp_path / "lib/modules" / os.uname().release).mkdir(parents=True)
    (modules / "modules.builtin").write_text("kernel/drivers/net/tun.ko\n")
    subprocess.run(["depmod", "-b", tmp_path], check=True, capture_output=True)
    flags = [f"--host={tmp_path}", f"--output={tmp_path}/report", f"--installed={installed}"]
    subprocess.run(["unshare", "--net", sys.executable, "-c", BUSY_NODE, *flags], check=True)
    report = json.loads((tmp_path / "report").read_text())
    assert report["otherDevices"] == {"Flannel": "flannel.1"}
    assert report["missing"][0].startswith("the Pod network needs the kernel module veth")
    assert [each.split()[2] for each in report["missing"] if "is in use" in each] == ports
    assert report["missing"][-1].startswith("ovsBridge names the existing device br-int")
    assert "the CNI directories" in report["unchecked"][0]


@pytest.mark.lab
@pytest.mark.parametrize(
    ("setting", "is_missing"),
    [
        ("transportInterface: lo", False),
        ("transportInterface: eth9", True),
        ("transportInterfaceCIDRs: [127.0.0.0/8]", False),
        ("transportInterfaceCIDRs: [192.0.2.0/24]", True),
    ],
)
def test_report_names_a_missing_transport_device(tmp_path: Path, setting: str, is_missing: bool) -> None:
    flags = [f"--host={tmp_path}", f"--output={tmp_path}/report", f"--settings={setting}"]
    subprocess.run(["unshare", "--net", sys.executable, "-c", BUSY_NODE, *flags], check=True)
    missing = json.loads((tmp_path / "report").read_text())["missing"]
    assert any("transportInterface" in each for each in missing) == is_missing


def test_long_report_fits_in_a_termination_message_with_all_findings() -> None:
    text = encode({"missing": ["x" * 900] * 15, "unchecked": []})
    assert len(text) <= MAX_REPORT
    assert len(json.loads(text)["missing"]) == 15


@pytest.mark.lab
@pytest.mark.parametrize(
    ("device", "kind", "address", "overlap"),
    [
        ("eth0", "veth", "192.168.1.10/24", "Pod range 192.168.0.0/23"),
        ("eth0", "veth", "192.168.9.10/16", "Pod range 192.168.0.0/23"),
        ("eth0", "veth", "fd00:1::a/64", "Pod range fd00:1::/63"),
        ("eth0", "veth", "10.0.0.5/8", "Service range 10.96.0.0/12"),
        ("eth0", "veth", "192.168.2.10/24", ""),
        ("podman0", "bridge", "192.168.0.1/24", "Pod range 192.168.0.0/23"),
        ("vpn0", "bridge", "192.168.0.7/32", "Pod range 192.168.0.0/23"),
        ("vpn0", "bridge", "172.30.0.2 peer 192.168.1.0/24", "Pod range 192.168.0.0/23"),
        ("kube-ipvs0", "bridge", "10.96.0.1/32", ""),
        ("veth12ab", "veth", "192.168.0.1/32", ""),
        ("cni0", "bridge", "192.168.0.1/24", ""),
        ("flannel.1", "bridge", "192.168.0.0/32", ""),
        ("antrea-gw0", "bridge", "192.168.0.1/24", ""),
        ("named", "bridge", "192.168.0.1/24", ""),
    ],
)
def test_report_names_a_network_of_the_host_that_overlaps_a_range(
    tmp_path: Path, device: str, kind: str, address: str, overlap: str
) -> None:
    (directory := tmp_path / "etc/cni/net.d").mkdir(parents=True)
    (directory / "10-antrea.conflist").write_text('{"plugins": [{"type": "antrea"}]}')
    (directory / "10-flannel.conflist").write_text('{"plugins": [{"type": "flannel"}]}')
    (directory / "87-podman.conflist").write_text('{"plugins": [{"type": "bridge", "bridge": "podman0"}]}')
    network = {"podRanges": ["192.168.0.0/23", "fd00:1::/63"], "serviceRanges": ["10.96.0.0/12"]}
    network |= {"plugin": "Flannel", "devices": ["named"]}
    setup = f'ip link add {device} type {kind}; ip address add {address} dev {device}; exec "$@"'
    inspect = [sys.executable, "-c", "from agent.container.inspect_node import main; main()"]
    flags = [f"--host={tmp_path}", f"--output={tmp_path}/report", f"--network={json.dumps(network)}"]
    subprocess.run(["unshare", "--net", "sh", "-ec", setup, "sh", *inspect, *flags], check=True)
    expected = [f"the {overlap} overlaps {address} of the device {device}"] if overlap else []
    assert json.loads((tmp_path / "report").read_text())["overlaps"] == expected


def test_a_link_to_the_runtimes_directory_counts_as_that_directory(tmp_path: Path) -> None:
    for name in ("real", "other"):
        (tmp_path / name).mkdir()
    (tmp_path / "link").symlink_to("/real")
    found = [is_same_directory(tmp_path, path, "/real") for path in ("/link", "/other", "/missing")]
    assert found == [True, False, False]
