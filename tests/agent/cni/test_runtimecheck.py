"""The condition CNIPluginReady, with a stand-in for CRI-O. tests/cluster has a real containerd."""

from __future__ import annotations

import json
import socketserver
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from agent.core.cni.plugin import frame
from agent.core.cni.runtimecheck import RuntimeCheck
from agent.host import containerruntime
from agent.host.files import resolve_in_root
from tests.support.smalldisk import small_disk

CRI_O = b'[crio.network]\nnetwork_dir = "/conf/"\nplugin_dirs = ["/first/", "/second/"]\n'
ANTREA = {"cniVersion": "0.3.0", "name": "antrea", "type": "antrea"}


@pytest.fixture
def host() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as directory:  # tmp_path may be too long for a socket
        root = Path(directory)
        for name in ("proc/self", "proc/7", "run/crio", "var", "conf", "second"):
            (root / name).mkdir(parents=True)
        (root / "var/run").symlink_to("../run")
        (root / "proc/self/stat").write_text("9 (a) b) S 7 9")
        yield root


def find(host: Path, parent: str) -> containerruntime.ContainerRuntime | None:
    (host / "proc/7/cmdline").write_text(parent.replace(" ", "\0"))
    return containerruntime.find(host / "proc", host)


def checked(host: Path, answer: bytes) -> RuntimeCheck:
    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            if self.request.recv(1000).startswith(b"GET /config "):
                self.request.sendall(b"HTTP/1.1 200 OK\r\n\r\n" + answer)

    check = RuntimeCheck(find(host, "/usr/libexec/crio/conmon -b"), host / "run/antrea")
    with socketserver.UnixStreamServer(str(host / "run/crio/crio.sock"), Handler) as server:
        (thread := threading.Thread(target=server.handle_request, daemon=True)).start()
        check.check()
        thread.join()
    return check


def test_parent_process_names_the_runtimes_socket(host: Path) -> None:
    shim = "/bin/containerd-shim-runc-v2 -id 1 -address /run/k3s/containerd/containerd.sock -namespace"
    assert find(host, f"{shim} k8s.io").socket_path == "/run/k3s/containerd/containerd.sock"
    assert find(host, f"{shim} moby") is None
    assert find(host, "bash") is None


def test_condition_names_each_fault_until_it_is_repaired(host: Path) -> None:
    check = checked(host, CRI_O)

    def after_writing(path: str, *plugins: str, **fields: str) -> str:
        network = {"name": "pods", "plugins": [{"type": each} for each in plugins], **fields}
        (host / path).write_text(json.dumps(network))
        check.check()
        return check.condition()["message"] if check.condition()["status"] == "False" else ""

    assert "CRI-O looks for CNI plugins in /first, /second" in check.condition()["message"]
    assert "cni.hostConfPath to /conf" in after_writing("second/antrea")
    check.check(withheld="The Node was deleted.")
    assert check.condition()["message"] == "The Node was deleted."
    assert "cniVersion '9.9'" in after_writing("conf/10-antrea.conflist", "antrea", cniVersion="9.9")
    assert not after_writing("conf/10-antrea.conflist", "antrea")
    assert "uses /conf/07-other.conflist (ptp)" in after_writing("conf/07-other.conflist", "ptp")
    assert "needs the plugin ptp" in after_writing("conf/05-antrea.conflist", "ptp", "antrea")
    assert not after_writing("second/ptp")
    assert "is not a valid CNI" in after_writing("conf/05-antrea.conflist", "", "antrea")
    assert "antrea is called more than once" in after_writing("conf/05-antrea.conflist", "antrea", "antrea")


@pytest.mark.parametrize(
    ("settings", "status", "message"),
    [
        ({"clusterNetwork": "/host/etc/cni/net.d/10-antrea.conflist"}, "True", ""),
        ({"clusterNetwork": "/conf/20-old.conf"}, "False", "/conf/20-old.conf (ptp) does not call antrea"),
        ({"clusterNetwork": "/conf/gone.conf"}, "False", "missing or invalid"),
        ({"clusterNetwork": "/conf/10-antrea.conflist", "cniVersion": "1.0.0"}, "False", "to 0.3.1"),
        ({"clusterNetwork": "attachment"}, "True", "Multus in /conf/00-multus.conf is not a file"),
        ({"delegates": [{"type": "ptp"}]}, "False", "restart Multus's Pod"),
        ({"delegates": [ANTREA]}, "True", ""),
        ({"delegates": [ANTREA | {"mtu": 1400}]}, "False", "outdated copy of /conf/10-antrea.conflist"),
        ({"delegates": [3]}, "True", "Cannot check"),
    ],
)
def test_multus_must_delegate_to_antrea(host: Path, settings: dict, status: str, message: str) -> None:
    for plugin in ("antrea", "multus-shim"):
        (host / "second" / plugin).touch()
    (host / "conf/00-multus.conf").write_text(json.dumps({"type": "multus-shim"} | settings))
    (host / "conf/10-antrea.conflist").write_text(json.dumps(ANTREA))
    (host / "conf/20-old.conf").write_text('{"type": "ptp"}')
    check = checked(host, CRI_O)
    assert check.condition()["status"] == status
    assert message in check.condition()["message"] if message else "message" not in check.condition()
    assert (check.is_installed("multus-shim"), check.is_installed("ptp")) == (True, False)


@pytest.mark.lab
@pytest.mark.parametrize("directory", ["conf", "run/antrea"])
def test_full_file_system_is_named_until_it_has_space(host: Path, directory: str) -> None:
    (host / "second/antrea").touch()
    with small_disk(host / directory) as disk:
        check = checked(host, CRI_O)
        disk.fill()
        check.check()
        assert check.condition()["status"] == "False"
        assert f"/{directory} is full" in check.condition()["message"]
        disk.empty()
        (host / "conf/10-antrea.conf").write_text('{"name": "pods", "type": "antrea"}')
        check.check()
        assert check.condition()["status"] == "True"


@pytest.mark.lab
def test_with_an_unknown_runtime_only_a_full_disk_is_reported(tmp_path: Path) -> None:
    with small_disk(tmp_path / "run") as disk:
        check = RuntimeCheck(None, tmp_path / "run")
        for change, reason in ((disk.fill, "DiskFull"), (disk.empty, None)):
            change()
            check.check()
            assert check.condition().get("reason") == reason
        assert check.condition() == {}


@pytest.mark.parametrize("answer", [b"", b"\xff", b"crio = 1", CRI_O.replace(b'"/conf/"', b"1")])
def test_unusable_answer_is_reported_as_not_checked(host: Path, answer: bytes) -> None:
    assert checked(host, answer).condition()["reason"] == "NotChecked"


def test_links_are_resolved_inside_the_hosts_root(host: Path) -> None:
    (host / "var/absolute").symlink_to("/../conf")
    (host / "loop").symlink_to("/loop")
    assert resolve_in_root(host, "/var/absolute/file") == host / "conf/file"
    with pytest.raises(OSError, match="symbolic links"):
        resolve_in_root(host, "/loop")


@pytest.mark.parametrize(
    "answer", [b"a=" + b"[" * 9999, CRI_O.replace(b"conf", rb"\u0000")], ids=["nested", "nul"]
)
def test_garbage_does_not_crash_the_check(host: Path, answer: bytes) -> None:
    assert checked(host, answer).condition()["reason"] == "NotChecked"


def test_endless_response_times_out(host: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(OSError):
                while self.request.recv(1000):
                    self.request.sendall(b"\0\0\0\4\0\0\0\0\0")  # an HTTP/2 SETTINGS frame

    monkeypatch.setattr(containerruntime, "_TIMEOUT", 0.1)
    with socketserver.UnixStreamServer(str(host / "socket"), Handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        with pytest.raises(containerruntime.RuntimeQueryError, match="timed out"):
            containerruntime.ContainerRuntime("containerd", "/socket", host).cni_directories()


def test_call_reads_a_response_in_several_frames_between_extension_frames(host: Path) -> None:
    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            start = frame(4, 0, 0, b"") + frame(4, 1, 0, b"") + frame(1, 4, 1, b"\x88")  # status 200
            extensions = b"".join(frame(kind, 0, 0, b"") for kind in range(10, 256))
            data = frame(0, 0, 1, (20_000).to_bytes(5)) + frame(0, 0, 1, b"x" * 10_000) * 2
            self.request.sendall(start + extensions + data + frame(0, 1, 1, b""))
            with suppress(OSError):
                while self.request.recv(1000):
                    pass

    with socketserver.UnixStreamServer(str(host / "socket"), Handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        assert (
            containerruntime.ContainerRuntime("containerd", "/socket", host).call("Status") == b"x" * 20_000
        )


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_configuration_that_runtimes_cannot_decode_is_named(host: Path, encoding: str) -> None:
    (host / "second/antrea").touch()
    (host / "conf/loop.conf").symlink_to("loop.conf")
    (host / "conf/10-antrea.conf").write_text('{"type": "antrea"}', encoding)
    assert "10-antrea.conf, which CRI-O reads first" in checked(host, CRI_O).condition()["message"]
