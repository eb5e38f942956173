"""Finding other CNI plugins by their configuration files."""

from __future__ import annotations

from pathlib import Path

from agent.container.inspect_node import other_plugins


def test_only_other_pod_networks_are_reported(tmp_path: Path) -> None:
    files = {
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
