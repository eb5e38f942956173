"""Host ports return after a flush, with the real portmap plugin. tests/vm adds containerd and firewalld."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import msgspec
import pytest

from agent.core.interfaces import InterfaceStore
from agent.features.hostnetwork.hostports import HostPorts
from agent.host import portmap
from agent.host.containerruntime import CNIDirectories, ContainerRuntime
from tests.agent.hostnetwork.network import NODE, POD, shell
from tests.support.podnet import inside

pytestmark = pytest.mark.lab

CONFLIST = Path(__file__).parents[3] / "deploy/base/config/antrea-cni.conflist"
ID = "ab" * 32
PODS = {ID: "shop/web"}


class Runtime(ContainerRuntime):
    bin_dir = "/usr/lib/cni"

    def cni_directories(self):
        return CNIDirectories([self.bin_dir], "")

    def search_path(self):
        return os.environ["PATH"]


def cache_entry(host_ip=""):
    """Return what containerd 1.6 and 1.7 store."""
    mapping = {"HostPort": 8000, "ContainerPort": 80, "Protocol": "tcp", "HostIP": host_ip}
    entry = {
        "config": CONFLIST.read_bytes(),
        "ifName": "eth0",
        "capabilityArgs": {"portMappings": [mapping]},
        "result": {"cniVersion": "0.3.0", "ips": [{"address": f"{POD[0]}/24", "version": "4"}]},
    }
    return msgspec.json.encode(entry)


@pytest.fixture
def cache_file(tmp_path, monkeypatch):
    monkeypatch.setattr(portmap, "CACHE", str(tmp_path))
    (path := tmp_path / f"antrea-{ID}-eth0").write_bytes(cache_entry())
    return path


@pytest.fixture
def restore(net, cache_file):
    host_ports = HostPorts(Runtime("containerd", "", Path("/")), InterfaceStore(), print)

    def run(pods):
        with inside(net.node.path):
            return host_ports.restore(pods)

    return run


def is_forwarded(net):
    with (
        inside(net.pod.path),
        socket.create_server((POD[0], 80)),
        inside(net.outside.path),
        socket.socket() as client,
    ):
        client.settimeout(60)
        return client.connect_ex((NODE[0], 8000)) == 0


def test_host_port_returns_once_after_each_flush(net, restore, caplog):
    for flush in ("true", "iptables -t nat -F", "nft flush ruleset"):
        shell(net.node, flush)
        assert not is_forwarded(net)
        assert restore(PODS) == restore(PODS) == []
        assert is_forwarded(net)
    assert caplog.text.count("host port rules of the Pod shop/web") == 3


def test_rules_restored_during_a_pods_deletion_are_removed(net, restore):
    assert restore(PODS) == restore({}) == []
    assert POD[0] not in shell(net.node, "iptables -t nat -S")


def test_partly_written_cache_entry_is_read_again(net, restore, cache_file):
    for content, expected in ((cache_entry()[:50], False), (cache_entry(), True)):
        cache_file.write_bytes(content)
        assert restore(PODS) == []
        assert is_forwarded(net) == expected


NULL_MAPPING = (
    b'{"config":"e30=","ifName":"eth0","result":{"ips":[]},"capabilityArgs":{"portMappings":[null]}}'
)


@pytest.mark.parametrize("content", [b"", NULL_MAPPING, b'{"a":' * 99_999], ids=["empty", "null", "nested"])
def test_damaged_cache_entry_is_logged_once(restore, cache_file, caplog, content):
    cache_file.write_bytes(content)
    os.utime(cache_file, (0, 0))
    assert restore(PODS) == restore(PODS) == []
    assert caplog.text.count(f"{cache_file} is damaged") == 1


def test_host_ip_of_another_family_needs_no_rules(cache_file):
    cache_file.write_bytes(cache_entry(NODE[1]))
    assert portmap.cached_calls(Path("/"), PODS) == {ID: None}


def test_missing_plugin_is_reported_with_the_pod(restore, monkeypatch):
    monkeypatch.setattr(Runtime, "bin_dir", "/nonexistent")
    [problem] = restore(PODS)
    assert "shop/web" in problem
    assert "no portmap" in problem
