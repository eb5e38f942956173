"""Non-blocking TCP, UDP and SCTP connection attempts, and the classification of their results.

Probes retransmit so that packet loss is not mistaken for a policy drop: TCP reconnects from another port, and
UDP and SCTP resend. Policy applies to each retransmission, so retrying cannot hide a leak.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Callable

from lab.nodes import sctp
from lab.probing.model import Outcome, Probe

QUESTION = b"?\n"
_LINGER_RESET = struct.pack("ii", 1, 0)  # close with RST: no TIME_WAIT, and conntrack expires soon
_UNREACHABLE = {errno.EHOSTUNREACH, errno.ENETUNREACH, errno.EACCES, errno.EPERM}
PORT_TRIES = 20

Verdict = tuple[Outcome, str, str]  # outcome, answer, detail


def refused(probe: Probe) -> Verdict:
    if probe.listening:
        return (Outcome.REFUSED, "", "a policy rejects it")
    # The lab knows the listening ports only of Pods.
    others = "" if probe.expect else ", a Service has no endpoint, or a policy rejects it"
    return (Outcome.REFUSED, "", f"the port is closed{others}")


def classify_error(probe: Probe, code: int) -> Verdict:
    if code in (errno.ECONNREFUSED, errno.ENOPROTOOPT):  # the latter: the host has no SCTP at all
        return refused(probe)
    if code in _UNREACHABLE:
        maybe = ", as when a policy rejects it" if probe.listening else ""
        return (Outcome.UNREACHABLE, "", errno.errorcode[code] + maybe)
    return (Outcome.FAILED, "", errno.errorcode.get(code, str(code)))


def classify_reply(probe: Probe, data: bytes) -> Verdict:
    answer = data.decode(errors="replace").strip().partition("\n")[0]
    if probe.expect is None or answer == probe.expect:
        return (Outcome.ALLOWED, answer, "")
    return (Outcome.STRANGER, answer, f"{answer} answered instead of {probe.expect}")


def _bound(probe: Probe, kind: int, next_port: Callable[[str], int]) -> socket.socket:
    """Bind a non-blocking socket to a fresh port in the thread's current network namespace."""
    family = socket.AF_INET6 if ":" in probe.address else socket.AF_INET
    sock = socket.socket(family, kind)
    sock.setblocking(False)
    try:
        for tried in range(PORT_TRIES):
            try:
                sock.bind(("", next_port(probe.source)))
                return sock
            except OSError as error:
                if error.errno != errno.EADDRINUSE or tried == PORT_TRIES - 1:
                    raise
    except OSError:
        sock.close()
        raise
    raise AssertionError("unreachable")


class TcpAttempt:
    """A TCP probe. The socket becomes writable after the handshake and readable on a reply."""

    def __init__(self, probe: Probe, next_port: Callable[[str], int]) -> None:
        self.probe = probe
        self.connected = False
        self.sock = _bound(probe, socket.SOCK_STREAM, next_port)
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER_RESET)
        code = self.sock.connect_ex((probe.address, probe.port))
        self.early: Verdict | None = None if code in (0, errno.EINPROGRESS) else classify_error(probe, code)

    def on_event(self) -> Verdict | None:
        code = self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code == errno.ECONNRESET and self.connected:  # a layer 7 rule may reset the request
            return (Outcome.MUTE, "", errno.errorcode[code])
        if code:
            return classify_error(self.probe, code)
        try:
            if not self.connected:
                self.sock.send(QUESTION)
                self.connected = True
                return None
            data = self.sock.recv(512)
        except BlockingIOError:
            return None
        except OSError as error:
            if self.connected:
                return (Outcome.MUTE, "", errno.errorcode.get(error.errno or 0, ""))
            return classify_error(self.probe, error.errno or 0)
        return classify_reply(self.probe, data) if data else (Outcome.MUTE, "", "closed without an answer")

    @property
    def wants_write(self) -> bool:
        return not self.connected

    def close(self) -> None:
        self.sock.close()


class UdpAttempt:
    """A UDP probe from one source port. The socket is connected in order to receive ICMP errors."""

    def __init__(self, probe: Probe, next_port: Callable[[str], int]) -> None:
        self.probe = probe
        self.sock = _bound(probe, socket.SOCK_DGRAM, next_port)
        self.early: Verdict | None = None
        try:
            self.sock.connect((probe.address, probe.port))
        except OSError as error:
            self.early = classify_error(probe, error.errno or 0)
        self.repeat()

    def repeat(self) -> None:
        try:
            self.sock.send(QUESTION)
        except BlockingIOError:
            pass
        except OSError as error:
            self.early = self.early or classify_error(self.probe, error.errno or 0)

    def on_event(self) -> Verdict | None:
        try:
            return classify_reply(self.probe, self.sock.recv(512))
        except BlockingIOError:
            return None
        except OSError as error:
            return classify_error(self.probe, error.errno or 0)

    @property
    def wants_write(self) -> bool:
        return False

    def close(self) -> None:
        self.sock.close()


class SctpAttempt:
    """An SCTP probe that sends INIT over its own raw socket and ignores unrelated packets."""

    def __init__(self, probe: Probe, next_port: Callable[[str], int]) -> None:
        self.probe = probe
        self._port = next_port(probe.source)
        self._tag = (self._port << 16 | probe.port) | 1
        self._address = socket.getaddrinfo(probe.address, None, flags=socket.AI_NUMERICHOST)[0][4][0]
        family = socket.AF_INET6 if ":" in probe.address else socket.AF_INET
        self.sock = socket.socket(family, socket.SOCK_RAW, sctp.PROTOCOL)
        self.sock.setblocking(False)
        self.early: Verdict | None = None
        try:
            self.sock.connect((probe.address, 0))  # receive only this peer's packets
        except OSError as error:
            self.early = classify_error(probe, error.errno or 0)
        self.repeat()

    def repeat(self) -> None:
        packet = sctp.Packet(self._port, self.probe.port, 0, sctp.INIT, self._tag)
        try:
            self.sock.send(sctp.encode(packet))
        except BlockingIOError:
            pass
        except OSError as error:
            self.early = self.early or classify_error(self.probe, error.errno or 0)

    def on_event(self) -> Verdict | None:
        try:
            while True:
                data = self.sock.recv(4096)
                if self.sock.family == socket.AF_INET:
                    data = sctp.ip_payload(data)
                packet = sctp.decode(data)
                if (
                    packet is None
                    or (packet.source_port, packet.destination_port) != (self.probe.port, self._port)
                    or packet.tag != self._tag
                ):
                    continue
                if packet.chunk == sctp.INIT_ACK:
                    return classify_reply(self.probe, packet.cookie)
                if packet.chunk == sctp.ABORT:
                    return refused(self.probe)
        except BlockingIOError:
            return None
        except OSError as error:
            return classify_error(self.probe, error.errno or 0)

    @property
    def wants_write(self) -> bool:
        return False

    def close(self) -> None:
        self.sock.close()


Attempt = TcpAttempt | UdpAttempt | SctpAttempt


def attempt(probe: Probe, next_port: Callable[[str], int]) -> Attempt:
    """Send the first packet. The calling thread must be in the probe's namespace."""
    if probe.protocol == "TCP":
        return TcpAttempt(probe, next_port)
    if probe.protocol == "UDP":
        return UdpAttempt(probe, next_port)
    if probe.protocol == "SCTP":
        return SctpAttempt(probe, next_port)
    raise ValueError(f"unknown protocol {probe.protocol!r}; known are TCP, UDP and SCTP")
