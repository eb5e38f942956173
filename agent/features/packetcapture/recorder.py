"""The worker process that copies one capture's packets from a packet socket to a file.

It reads a ``Job`` from stdin and writes ``Progress`` frames to stdout, the first as soon as it captures.
"""

from __future__ import annotations

import enum
import errno
import io
import os
import select
import socket
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import suppress

import msgspec

from agent.features.packetcapture import bpf
from apis import pcapng
from runtime import worker

BUFFER = 16 << 20  # bytes; the kernel doubles it, which holds about 14,000 packets of 1 kB
BATCH = 1 << 18  # bytes written at once
REPORT_INTERVAL = 0.2  # seconds

_ETH_P_ALL = 3
_SO_RCVBUFFORCE, _SO_TIMESTAMPNS, _SO_RXQ_OVFL = 33, 35, 40
_SOL_PACKET, _PACKET_STATISTICS = 263, 6
_TIMESPEC = struct.Struct("ll")
_CONTROL_SPACE = socket.CMSG_SPACE(_TIMESPEC.size) + socket.CMSG_SPACE(4)
_TRAILER = len(pcapng.statistics(0, 0))


class Job(msgspec.Struct):
    device: str
    label: str  # the interface's name in the file
    expression: str
    path: str  # must not exist
    number: int
    timeout: float
    max_bytes: int
    netns: str = ""  # if set, ``device`` is the Pod's own end in this network namespace


class Outcome(enum.Enum):
    COMPLETE = "complete"
    TIMEOUT = "timeout"
    SIZE_LIMIT = "size limit"
    DEVICE_GONE = "device gone"
    ERROR = "error"


class Progress(msgspec.Struct):
    captured: int = 0
    dropped: int = 0
    size: int = 0  # bytes of whole blocks in the file
    outcome: Outcome | None = None  # None while it captures
    error: str = ""


def record(job: Job) -> Iterator[Progress]:
    """Capture packets, and yield the progress at intervals. The last value has the outcome."""
    progress = Progress()
    try:
        with _open_socket(job.netns) as sock, io.FileIO(job.path, "x") as file:
            _listen(sock, job)
            yield from _Recorder(job, sock, file, progress).run()
    except OSError as error:
        progress.outcome = Outcome.DEVICE_GONE if error.errno == errno.ENODEV else Outcome.ERROR
        progress.error = error.strerror or str(error)
        if error.errno in (errno.ENOSPC, errno.EDQUOT):
            progress.error += "; free disk space on the Node or delete other captures"
    yield progress


def _open_socket(netns: str) -> socket.socket:
    if netns:
        from agent.host.netlink import NetworkNamespaceGone, move_to_namespace  # slow to import

        try:
            move_to_namespace(netns)
        except NetworkNamespaceGone as error:
            raise OSError(errno.ENODEV, str(error)) from error
    # Protocol 0 receives nothing until bind, so no unfiltered packet is queued.
    return socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)


def _listen(sock: socket.socket, job: Job) -> None:
    bpf.attach(sock, job.expression)
    try:
        sock.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, BUFFER)
    except PermissionError:  # in a user namespace
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER)
    sock.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMPNS, 1)
    sock.setsockopt(socket.SOL_SOCKET, _SO_RXQ_OVFL, 1)
    sock.setblocking(False)
    sock.bind((job.device, _ETH_P_ALL))


class _Recorder:
    def __init__(self, job: Job, sock: socket.socket, file: io.FileIO, progress: Progress) -> None:
        self._job = job
        self._sock = sock
        self._file = file
        self._progress = progress
        self._buffer = memoryview(bytearray(pcapng.SNAP_LENGTH))
        self._after_queue: Outcome | None = None  # the outcome once the socket's queue is empty

    def run(self) -> Iterator[Progress]:
        self._write([pcapng.header([self._job.label])])
        deadline, next_report = time.monotonic() + self._job.timeout, 0.0
        poll = select.poll()
        poll.register(self._sock, select.POLLIN)
        while self._progress.outcome is None:
            if time.monotonic() >= next_report:
                yield self._progress
                next_report = time.monotonic() + REPORT_INTERVAL
            if self._after_queue is None and time.monotonic() >= deadline:
                self._after_queue = Outcome.TIMEOUT
                bpf.attach(self._sock, "len == 0")  # queue no more packets
            poll.poll(0 if self._after_queue else REPORT_INTERVAL * 1000)
            self._write(list(self._read_batch()))
        if self._progress.outcome is self._after_queue:  # drops after the last packet count too
            counters = self._sock.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8)
            _, self._progress.dropped = struct.unpack("II", counters)
        self._write([pcapng.statistics(time.time_ns(), self._progress.dropped)])

    def _read_batch(self) -> Iterator[bytes]:
        """Yield the blocks of queued packets, and set the outcome if the capture has ended."""
        progress, size = self._progress, 0
        room = self._job.max_bytes - _TRAILER - progress.size
        for _ in range(self._job.number - progress.captured):
            if size >= BATCH:
                return
            try:
                block = self._read_packet()
            except BlockingIOError:
                progress.outcome = self._after_queue
                return
            except OSError as error:
                if error.errno != errno.ENETDOWN:
                    raise
                self._after_queue = Outcome.DEVICE_GONE  # reported ahead of the queued packets
                return
            size += len(block)
            if size > room:
                progress.outcome = Outcome.SIZE_LIMIT
                return
            yield block
        progress.outcome = Outcome.COMPLETE

    def _read_packet(self) -> bytes:
        length, control, _, address = self._sock.recvmsg_into(
            [self._buffer], _CONTROL_SPACE, socket.MSG_TRUNC
        )
        seconds = nanoseconds = 0
        for _, kind, value in control:
            if kind == _SO_TIMESTAMPNS:
                seconds, nanoseconds = _TIMESPEC.unpack(value)
            elif kind == _SO_RXQ_OVFL:  # all drops before this packet
                self._progress.dropped = int.from_bytes(value, sys.byteorder)
        # The host's end sends what the Pod receives.
        inbound = (address[2] == socket.PACKET_OUTGOING) != bool(self._job.netns)
        return pcapng.packet(self._buffer[:length], length, seconds * 10**9 + nanoseconds, inbound)

    def _write(self, blocks: list[bytes]) -> None:
        """Append blocks. If the disk fills, keep those that fit completely and raise OSError."""
        data, written = b"".join(blocks), 0
        try:
            while written < len(data):
                written += self._file.write(data[written:])
        except OSError:
            blocks = list(pcapng.split([data[:written]]))
            self._file.truncate(self._progress.size + sum(map(len, blocks)))
            raise
        finally:
            self._progress.size += sum(map(len, blocks))
            self._progress.captured += sum(map(pcapng.is_packet, blocks))


def main() -> None:
    worker.end_with_parent()
    os.umask(0o077)
    with suppress(EOFError, ConnectionError):
        for progress in record(worker.receive(sys.stdin.buffer, Job)):
            sys.stdout.buffer.write(worker.frame(progress))
            sys.stdout.buffer.flush()


if __name__ == "__main__":
    main()
