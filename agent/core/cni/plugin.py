#!/bin/sh
"""exec" "${0%/*}/python3" -I -S "$0" "$@" # the shell stops here: what follows is for Python

antrea-cni: the CNI plugin, a thin client of the agent on this node.

It passes environment and standard input on to the agent's unix socket in upstream's gRPC protocol (Antrea
v2.7, cni.v1beta1) and prints what comes back. The container runtime starts it again for every command, so
start-up is all of its cost: it uses nothing beyond the interpreter's built-in modules, runs without site
(``-I -S``), and speaks just enough HTTP/2 by hand. Measured: 11 ms for a whole run against 81 ms with grpcio.

    antrea-cni                                  with the environment of a CNI command
    antrea-cni install DIR [--socket PATH] [--name NAME]   write it as an executable into a CNI bin directory

The socket is ``$ANTREA_CNI_SOCKET``, else the one given at installation. This file is also the executable
itself: its first two lines start the Python in the same directory, or the one chosen at installation.
"""

import _socket
import posix
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

SOCKET = "/var/run/antrea/cni.sock"
SUPPORTED = ("0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0")

_SERVICE = "/antrea_io.antrea.pkg.apis.cni.v1beta1.Cni/"
_METHODS = {
    "ADD": "CmdAdd",
    "DEL": "CmdDel",
    "CHECK": "CmdCheck",
    "GC": "CmdGC",
    "STATUS": "CmdStatus",
}
_REQUIRED = {
    "ADD": ("CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME", "CNI_PATH"),
    "DEL": ("CNI_CONTAINERID", "CNI_IFNAME", "CNI_PATH"),
    "CHECK": ("CNI_CONTAINERID", "CNI_NETNS", "CNI_IFNAME", "CNI_PATH"),
    "GC": ("CNI_PATH",),
    "STATUS": ("CNI_PATH",),
}

# The agent waits up to 30 s for startup and 5 s for policies. Much longer means that it is stuck.
TIMEOUT = 120.0
MAX_INPUT = 60000  # bytes; must fit HTTP/2's initial flow control window of 65,535
MAX_ANSWER = 1 << 20

INVALID_ENVIRONMENT_VARIABLES = 4
IO_FAILURE = 5
DECODING_FAILURE = 6
TRY_AGAIN_LATER = 11
UNKNOWN_RPC_ERROR = 201

_DATA, _HEADERS, _RST_STREAM, _SETTINGS, _PING, _GOAWAY = 0, 1, 3, 4, 6, 7
_ACK = _END_STREAM = 1
_END_HEADERS, _PADDED = 4, 8


class Failure(Exception):
    def __init__(self, code: int, message: str) -> None:
        super().__init__(message)
        self.code = code
        self.message = message


# Minimal protobuf encoding and decoding.


def varint(number: int) -> bytes:
    out = bytearray()
    while number > 0x7F:
        out.append(number & 0x7F | 0x80)
        number >>= 7
    out.append(number)
    return bytes(out)


def field(number: int, value: bytes) -> bytes:
    """Encode a length-delimited protobuf field. As in proto3, an empty one is omitted."""
    return varint(number << 3 | 2) + varint(len(value)) + value if value else b""


def fields(data: bytes) -> "Iterator[tuple[int, int | bytes]]":
    """Decode a protobuf message into (field number, value): int for varints, else bytes. Raises
    ValueError.
    """
    at, end = 0, len(data)

    def number() -> int:
        nonlocal at
        value = shift = 0
        while True:
            if at >= end or shift > 63:
                raise ValueError("a truncated message")
            byte = data[at]
            at += 1
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
            shift += 7

    while at < end:
        key = number()
        kind = key & 7
        if kind == 0:
            yield key >> 3, number()
            continue
        if kind == 2:
            size = number()
        elif kind in (1, 5):
            size = 8 if kind == 1 else 4
        else:
            raise ValueError("an unknown wire type")
        content = data[at : at + size]
        at += size
        if at > end:
            raise ValueError("a truncated message")
        yield key >> 3, content


def encode_request(environment: "Mapping[bytes, bytes]", stdin: bytes) -> bytes:
    arguments = (
        field(1, environment.get(b"CNI_CONTAINERID", b""))
        + field(2, environment.get(b"CNI_NETNS", b""))
        + field(3, environment.get(b"CNI_IFNAME", b""))
        + field(4, environment.get(b"CNI_ARGS", b""))
        + field(5, environment.get(b"CNI_PATH", b""))
        + field(6, stdin)
    )
    return field(1, arguments)


def decode_response(data: bytes) -> bytes:
    """Return the CNI result in a response. Raises Failure with the agent's error."""
    result, error = b"", None
    try:
        for number, value in fields(data):
            if number == 1 and isinstance(value, bytes):
                result = value
            elif number == 2 and isinstance(value, bytes):
                error = value
        if error is None:
            return result
        code, message = 0, ""
        for number, value in fields(error):
            if number == 1 and isinstance(value, int):
                code = value
            elif number == 2 and isinstance(value, bytes):
                message = value.decode("utf-8", "replace")
    except ValueError as problem:
        raise Failure(UNKNOWN_RPC_ERROR, f"The agent's answer cannot be decoded: {problem}") from None
    raise Failure(code, message)


# Minimal HTTP/2 and gRPC, for one unary call on a new connection.


def frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3, "big") + bytes((kind, flags)) + stream.to_bytes(4, "big") + payload


def header(name: bytes, value: bytes) -> bytes:
    """Encode a literal header field without indexing (RFC 7541 §6.2.2), which needs no HPACK state."""
    return b"\0" + bytes((len(name),)) + name + bytes((len(value),)) + value


def call(path: str, method: str, request: bytes) -> bytes:
    """Make a unary gRPC call and return the response message. Raises Failure."""
    connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
    connection.settimeout(TIMEOUT)
    try:
        try:
            connection.connect(path)
        except OSError as problem:
            raise Failure(
                TRY_AGAIN_LATER,
                f"The antrea-agent does not answer on {path} ({problem.strerror or problem}): "
                "it may be starting, please retry later",
            ) from None
        try:
            return _exchange(connection, method, request)
        except TimeoutError:
            raise Failure(TRY_AGAIN_LATER, f"The antrea-agent did not answer within {TIMEOUT:g} s") from None
        except OSError as problem:
            raise Failure(
                TRY_AGAIN_LATER,
                f"The connection to the antrea-agent was lost: {problem.strerror or problem}",
            ) from None
    finally:
        connection.close()


def _exchange(connection: _socket.socket, method: str, request: bytes) -> bytes:
    headers = (
        b"\x83\x86"  # :method POST, :scheme http
        + header(b":path", (_SERVICE + method).encode())
        + header(b":authority", b"localhost")
        + header(b"content-type", b"application/grpc")
        + header(b"te", b"trailers")
    )
    message = b"\0" + len(request).to_bytes(4, "big") + request
    parts = [message[at : at + 16384] for at in range(0, len(message), 16384)]
    connection.sendall(
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
        + frame(_SETTINGS, 0, 0, b"")
        + frame(_HEADERS, _END_HEADERS, 1, headers)
        + b"".join(
            frame(_DATA, _END_STREAM if at == len(parts) - 1 else 0, 1, part) for at, part in enumerate(parts)
        )
    )
    answer = b""
    buffer = b""
    while True:
        while len(buffer) < 9 or len(buffer) < 9 + int.from_bytes(buffer[:3], "big"):
            chunk = connection.recv(65536)
            if not chunk:
                raise Failure(TRY_AGAIN_LATER, "The antrea-agent closed the connection without an answer")
            buffer += chunk
            if len(buffer) > MAX_ANSWER:
                raise Failure(UNKNOWN_RPC_ERROR, "The antrea-agent's answer is too long")
        size = int.from_bytes(buffer[:3], "big")
        kind, flags = buffer[3], buffer[4]
        payload, buffer = buffer[9 : 9 + size], buffer[9 + size :]
        if kind == _DATA:
            if flags & _PADDED and payload:
                payload = payload[1 : len(payload) - payload[0]]
            answer += payload
            if len(answer) > MAX_ANSWER:
                raise Failure(UNKNOWN_RPC_ERROR, "The antrea-agent's answer is too long")
        elif kind == _SETTINGS and not flags & _ACK:
            connection.sendall(frame(_SETTINGS, _ACK, 0, b""))
        elif kind == _PING and not flags & _ACK:
            connection.sendall(frame(_PING, _ACK, 0, payload))
        elif kind == _GOAWAY and int.from_bytes(payload[:4], "big") & 0x7FFFFFFF >= 1:
            continue  # the agent is stopping, but will finish this call
        elif kind in (_RST_STREAM, _GOAWAY):
            raise Failure(UNKNOWN_RPC_ERROR, f"The antrea-agent refused the call (HTTP/2 frame type {kind})")
        if kind in (_DATA, _HEADERS) and flags & _END_STREAM:
            break
    # This client cannot decode the HPACK trailers that hold the status. A failed call has no message.
    if len(answer) < 5 or answer[0] != 0 or int.from_bytes(answer[1:5], "big") != len(answer) - 5:
        raise Failure(UNKNOWN_RPC_ERROR, f"The antrea-agent answered {method} without a message")
    return answer[5:]


# CNI.


def run(environment: "Mapping[bytes, bytes]", stdin: bytes) -> bytes:
    """Run the CNI command given in the environment and return its output. Raises Failure."""
    command = environment.get(b"CNI_COMMAND", b"").decode("utf-8", "replace")
    if command == "VERSION":
        return version(stdin)
    if command not in _METHODS:
        problem = "is not set" if not command else f"is {command!r}, which is no command"
        raise Failure(INVALID_ENVIRONMENT_VARIABLES, f"The environment variable CNI_COMMAND {problem}")
    missing = [name for name in _REQUIRED[command] if not environment.get(name.encode())]
    if missing:
        raise Failure(
            INVALID_ENVIRONMENT_VARIABLES,
            f"Required environment variables are missing: {', '.join(missing)}",
        )
    if not stdin.strip():
        raise Failure(DECODING_FAILURE, "There is no network configuration on the standard input")
    if len(stdin) > MAX_INPUT:
        raise Failure(DECODING_FAILURE, f"The network configuration has more than {MAX_INPUT} bytes")
    path = environment.get(b"ANTREA_CNI_SOCKET", b"").decode() or SOCKET
    return decode_response(call(path, _METHODS[command], encode_request(environment, stdin)))


def version(stdin: bytes) -> bytes:
    import json

    try:
        asked = json.loads(stdin or b"{}").get("cniVersion") or SUPPORTED[-1]
    except (ValueError, AttributeError):
        asked = SUPPORTED[-1]
    return json.dumps({"cniVersion": asked, "supportedVersions": SUPPORTED}).encode()


def error_text(failure: Failure, stdin: bytes) -> bytes:
    """Encode a CNI error as JSON. json is imported lazily because it takes 5 ms."""
    import json

    try:
        asked = json.loads(stdin).get("cniVersion")
    except (ValueError, AttributeError):
        asked = None
    if asked not in SUPPORTED:
        asked = SUPPORTED[-1]
    return json.dumps({"cniVersion": asked, "code": failure.code, "msg": failure.message}).encode()


def install(directory: str, socket: str | None = None, name: str = "antrea") -> str:
    """Atomically install this file as the executable ``directory/name``, and return its path."""
    import fcntl
    import os

    with open(__file__, encoding="utf-8") as file:
        source = file.read()
    python = getattr(sys, "_base_executable", None) or sys.executable
    first, second, rest = source.split("\n", 2)
    if len(python) > 100 or " " in python:  # more than a "#!" line can hold
        second = second.replace('"${0%/*}/python3"', f'"{python}"')
    else:
        first = f"#!{python} -IS"
    if socket is not None:
        lines = rest.split("\n")
        lines[next(at for at, line in enumerate(lines) if line.startswith("SOCKET = "))] = (
            f"SOCKET = {str(socket)!r}"
        )
        rest = "\n".join(lines)
    path = os.path.join(directory, name)
    aside = os.path.join(directory, f".{name}.new")  # fixed, so that the next run reuses a leftover
    os.makedirs(directory, exist_ok=True)
    lock = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with open(aside, "w", encoding="utf-8") as file:
            file.write("\n".join((first, second, rest)))
        os.chmod(aside, 0o755)  # noqa: S103 - the runtime may run as any user
        os.replace(aside, path)
    finally:
        os.close(lock)
    return path


def _read(descriptor: int) -> bytes:
    parts: list[bytes] = []
    size = 0
    while size <= MAX_INPUT and (part := posix.read(descriptor, 65536)):
        parts.append(part)
        size += len(part)
    return b"".join(parts)


def _write(descriptor: int, data: bytes) -> None:
    while data:
        data = data[posix.write(descriptor, data) :]


def _install_command(arguments: list[str]) -> int:
    options: dict[str, str | None] = {"--socket": None, "--name": "antrea"}
    places: list[str] = []
    while arguments:
        argument = arguments.pop(0)
        if argument in options and arguments:
            options[argument] = arguments.pop(0)
        else:
            places.append(argument)
    if len(places) != 1 or places[0].startswith("-"):
        _write(2, b"Usage: antrea-cni install DIR [--socket PATH] [--name NAME]\n")
        return 2
    try:
        path = install(places[0], options["--socket"], options["--name"] or "antrea")
    except OSError as problem:
        _write(2, (f"The plugin cannot be installed into {places[0]}: {problem}\n").encode())
        return 1
    _write(1, (path + "\n").encode())
    return 0


def main() -> int:
    if sys.argv[1:2] == ["install"]:
        return _install_command(sys.argv[2:])
    environment = posix.environ
    if not environment.get(b"CNI_COMMAND") and posix.isatty(0):
        _write(2, b"antrea-cni is a CNI plugin: a container runtime starts it, with CNI_COMMAND set.\n")
        return 2
    stdin = b""
    try:
        stdin = _read(0)
        _write(1, run(environment, stdin))
    except Failure as failure:
        _write(1, error_text(failure, stdin) + b"\n")
        return 1
    except OSError as problem:
        _write(1, error_text(Failure(IO_FAILURE, f"Input or output failed: {problem}"), stdin) + b"\n")
        return 1
    return 0


if __name__ == "__main__":
    posix._exit(main())  # nothing is buffered, so the runtime need not wait for the interpreter's shutdown
