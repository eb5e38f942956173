"""Call the container runtime, and ask it where it looks for CNI plugins and their configuration.

The running daemon is asked, because its files may import others, depend on built-in defaults, or have changed
since it started. All functions block.
"""

from __future__ import annotations

import http.client
import json
import socket
import struct
import threading
import tomllib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

import h2.connection
import h2.events
import h2.exceptions
import msgspec
from google.protobuf.message import DecodeError

from agent.host.cri_pb2 import StatusRequest, StatusResponse
from agent.host.files import resolve_in_root
from runtime import http2

CONTAINERD, CRI_O = "containerd", "CRI-O"
_TIMEOUT = 20.0  # seconds
_MAX_RESPONSE = 4 << 20
_GRPC_PREFIX = struct.Struct("!?I")  # whether the message is compressed, and its length


class RuntimeQueryError(Exception):
    """The runtime did not report its CNI directories."""


@dataclass(frozen=True, slots=True)
class CNIDirectories:
    bin_dirs: list[str]  # in the order of the search
    conf_dir: str


@dataclass(frozen=True, slots=True)
class ContainerRuntime:
    name: str
    socket_path: str  # on the host
    root: Path  # the host's root directory, as this process reaches it
    process: Path = Path("/proc/self")  # the directory in /proc of a process that the runtime has started

    def search_path(self) -> str:
        """Return the PATH that CNI plugins inherit. k3s puts its own iptables there. Raises OSError."""
        variables = (self.process / "environ").read_text(errors="replace").split("\0")
        found = (each.removeprefix("PATH=") for each in variables if each.startswith("PATH="))
        return next(found, "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")

    def cni_directories(self) -> CNIDirectories:
        """Raises RuntimeQueryError."""
        query = _query_containerd if self.name == CONTAINERD else _query_cri_o
        try:
            with self._connect(_TIMEOUT) as connection:
                bin_dirs, conf_dir = msgspec.convert(query(connection), tuple[list[str], str])
            paths = (*bin_dirs, conf_dir)
            if not bin_dirs or not all(path.startswith("/") and path.isprintable() for path in paths):
                raise ValueError("they are not absolute paths")
        except (
            OSError,
            ValueError,
            LookupError,
            TypeError,
            RecursionError,
            DecodeError,
            msgspec.ValidationError,
            h2.exceptions.H2Error,
            http.client.HTTPException,
        ) as error:
            reason = f"its response has no {error}" if isinstance(error, KeyError) else str(error)[:200]
            reason = reason if reason.isprintable() else "its response is malformed"
            raise RuntimeQueryError(
                f"{self.name} at {self.socket_path} did not report its CNI directories: {reason}"
            ) from error
        return CNIDirectories([str(Path(path)) for path in bin_dirs], str(Path(conf_dir)))

    def call(self, method: str, request: bytes = b"", delay: float = 0) -> bytes:
        """Call a method of the CRI RuntimeService that may take ``delay`` seconds. Raises OSError."""
        try:
            with self._connect(_TIMEOUT + delay) as connection:
                return _call(connection, f"/runtime.v1.RuntimeService/{method}", request)
        except (OSError, ValueError, h2.exceptions.H2Error) as error:
            raise OSError(f"the call of {method} to {self.name} failed: {error}") from error

    @contextmanager
    def _connect(self, timeout: float) -> Iterator[socket.socket]:
        with socket.socket(socket.AF_UNIX) as connection, _time_limit(connection, timeout):
            connection.settimeout(timeout)
            connection.connect(str(resolve_in_root(self.root, self.socket_path)))
            yield connection


def find(proc: Path, root: Path | None = None) -> ContainerRuntime | None:
    """Return the runtime that started this process as a container, or None if it is unknown.

    ``proc`` is the host's /proc. The parent process identifies the runtime even on a host that has several.
    Without ``root``, the host's files are reached through that process, which takes a privileged container.
    """
    try:
        parent = proc / (proc / "self/stat").read_text().rpartition(")")[2].split()[1]
        program, *arguments = (parent / "cmdline").read_text(errors="replace").split("\0")
    except OSError:
        return None
    name, flags = Path(program).name, dict(pairwise(arguments))
    if name.startswith("containerd-shim") and flags.get("-namespace") == "k8s.io" and "-address" in flags:
        return ContainerRuntime(CONTAINERD, flags["-address"], root or parent / "root", parent)
    if "conmon" in name:
        return ContainerRuntime(CRI_O, "/var/run/crio/crio.sock", root or parent / "root", parent)
    return None


@contextmanager
def _time_limit(connection: socket.socket, timeout: float) -> Iterator[None]:
    """Limit the whole exchange. A socket's own timeout starts again with every byte."""
    expired = threading.Event()

    def expire() -> None:
        expired.set()
        with suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)

    timer = threading.Timer(timeout, expire)
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        timer.join()
        if expired.is_set():
            raise TimeoutError("timed out")


def _query_containerd(connection: socket.socket) -> tuple[object, object]:
    request = StatusRequest(verbose=True).SerializeToString()
    response = StatusResponse.FromString(_call(connection, "/runtime.v1.RuntimeService/Status", request))
    loaded = json.loads(dict(response.info)["cniconfig"])  # unlike "config", the same in 1.x and 2.x
    return loaded["PluginDirs"], loaded["PluginConfDir"]


def _query_cri_o(connection: socket.socket) -> tuple[object, object]:
    connection.sendall(b"GET /config HTTP/1.1\r\nHost: crio\r\nConnection: close\r\n\r\n")
    with http.client.HTTPResponse(connection) as response:
        response.begin()
        network = tomllib.loads(response.read(_MAX_RESPONSE).decode())["crio"]["network"]
    return network["plugin_dirs"], network["network_dir"]


def _call(connection: socket.socket, method: str, request: bytes) -> bytes:
    """Make one gRPC call. grpcio would add its threads and memory to every agent."""
    client, received, body = h2.connection.H2Connection(), bytearray(), b""
    client.max_inbound_frame_size = http2.MAX_FRAME
    client.initiate_connection()
    target = {":method": "POST", ":scheme": "http", ":authority": "localhost", ":path": method}
    client.send_headers(1, [*target.items(), ("content-type", "application/grpc"), ("te", "trailers")])
    client.send_data(1, _GRPC_PREFIX.pack(False, len(request)) + request, end_stream=True)
    while len(body) < _MAX_RESPONSE:
        connection.sendall(client.data_to_send())
        if not (data := connection.recv(65536)):
            raise ConnectionError("it closed the connection")
        received += data
        for event in client.receive_data(b"".join(http2.frames(received))):
            if isinstance(event, h2.events.DataReceived):
                body += event.data
                client.acknowledge_received_data(event.flow_controlled_length, 1)
            elif isinstance(event, h2.events.StreamEnded | h2.events.StreamReset):
                if not body:
                    raise ValueError(f"it refused {method}")
                return body[_GRPC_PREFIX.size :]
    raise ValueError("the response is too large")
