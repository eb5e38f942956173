"""``antctl packetcapture``: create a PacketCapture, wait for it, download its file and delete it."""

from __future__ import annotations

import math
import os
import secrets
import sys
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

import click

from antctl.api.mode import Mode
from antctl.api.session import Session
from antctl.cli import leaf
from antctl.cli.registry import Spec
from antctl.connections.arguments import ARGUMENTS, HELP, to_flags
from antctl.errors import CommandError
from antctl.packetcapture import collect, request
from antctl.packetcapture.remote import API, RemoteCapture
from runtime.interrupts import ending_in_order

TIMEOUT, MAX_TIMEOUT = 60, 300  # seconds
STDOUT = "-"


def build(command: Spec, mode: Mode) -> click.Command:
    def option(names: str, metavar: str, text: str) -> click.Option:
        return click.Option(names.split(), default="", metavar=metavar, help=text)

    options = [
        option("-S --source", "PEER", "NAMESPACE/POD, POD or an IP address; default: any"),
        option("-D --destination", "PEER", "NAMESPACE/POD, POD or an IP address; default: any"),
        option(
            "-f --flow",
            "FIELDS",
            "header filter, such as `tcp,tcp_dst=80,tcp_flags=+syn-ack`. It takes ipv6, tcp, udp, "
            "icmp and icmpv6, and values for tcp_src, tcp_dst, tcp_flags, udp_src, udp_dst, "
            "icmp_type, icmp_code, icmpv6_type and icmpv6_code",
        ),
        option("-d --direction", "NAME", "SourceToDestination (default), DestinationToSource or Both"),
        option(
            "-p --capture-point",
            "NAME",
            "where to capture: Source, Destination or Both; default: the first that is a Pod",
        ),
        click.Option(
            ["-n", "--number"],
            multiple=True,
            callback=lambda _context, _option, values: " ".join(values),
            metavar="N",
            help="how many packets to capture (default 1), or a Namespace; repeatable, to give both",
        ),
        option("--namespace", "NAME", "the Namespace of names without one; default: that of the context"),
        option(
            "-o --output-dir",
            "PATH",
            "a directory (default `.`), a new FILE.pcapng, or `-` to stream to stdout",
        ),
        click.Option(["--nowait"], is_flag=True, help="create the PacketCapture and return at once"),
    ]
    text = (
        f"{command.help} in a pcapng file\n\n{HELP} At least one of SRC and DST must be a Pod. "
        f"A Service as DST means its ClusterIP.\n\nThe capture times out after {TIMEOUT}s; "
        f"-t sets up to {MAX_TIMEOUT}s."
    )
    return leaf(command, mode, run, options=options, argument=ARGUMENTS, output=None, text=text)


def run(session: Session, flags: dict[str, str], arguments: list[str], form: str) -> str:
    timeout, output = math.ceil(session.timeout) or TIMEOUT, flags.get("output-dir", ".")
    if timeout > MAX_TIMEOUT:
        raise CommandError("timeout cannot be longer than 5m0s")
    for value in flags.pop("number", "").split():  # upstream's -n is a count, kubectl's a Namespace
        flags["number" if value.removeprefix("-").isdecimal() else "namespace"] = value
    api = API(replace(session, timeout=0))  # -t limits the capture, not each request
    name, captures = _plan(api, to_flags(api.session, flags, arguments), timeout)
    if "nowait" not in flags:
        _check_output(output)
        for capture in captures:
            api.check_pod(capture.pod)
    with ending_in_order(), ExitStack() as cleanup:
        for capture in captures:
            capture.create()
            cleanup.callback(_delete, capture)
        if "nowait" in flags:
            cleanup.pop_all()
            return "".join(f"{capture.kind} Name: {capture.name}\n" for capture in captures)
        collect.wait_started(captures)
        try:
            problems = _wait(api.session, captures, timeout, live=output == STDOUT)
            path = Path(output) if _names_file(output) else Path(output, f"{name}.pcapng")
            text = "" if output == STDOUT else _save(captures, path)
        except CommandError as error:
            cleanup.pop_all()
            commands = "".join(f"\n  kubectl get --raw {capture.download_path}" for capture in captures)
            raise CommandError(f"{error}\nThe capture was not deleted. To download it:{commands}") from error
    for capture in captures:
        counts = (
            f"{capture.received} packets captured, {capture.status.number_dropped} dropped by the capture"
        )
        click.echo(f"{capture.pod}: {counts}", err=True)
    if problems:
        raise CommandError(f"error when checking PacketCapture status: {'; '.join(problems)}", text)
    return text


def _plan(api: API, flags: dict[str, str], timeout: int) -> tuple[str, list[RemoteCapture]]:
    """Return the name for the file, and the captures to create."""
    try:
        specs = request.specs(flags, timeout, api.cluster_ips)
    except ValueError as error:
        raise CommandError(f"error when constructing a PacketCapture CR: {error}") from error
    name = request.name(flags) + ("" if "nowait" in flags else f"-{secrets.token_hex(4)}")
    return name, [
        RemoteCapture(api, f"{name}-{spec['capturePoint'].lower()}" if len(specs) > 1 else name, spec)
        for spec in specs
    ]


def _names_file(output: str) -> bool:
    return output.endswith((".pcapng", ".pcap")) and not os.path.isdir(output)


def _check_output(output: str) -> None:
    if output == STDOUT:
        if sys.stdout.isatty():
            raise CommandError("-o - writes binary data: pipe it into a program, such as wireshark -k -i -")
        return
    if _names_file(output):
        if os.path.lexists(output):
            raise CommandError(f"{output} exists: remove it, or choose another file with -o")
        output = os.path.dirname(output) or "."
    with suppress(OSError):
        os.makedirs(output, exist_ok=True)
    if not (os.path.isdir(output) and os.access(output, os.W_OK)):
        raise CommandError(f"{output} is not a writable directory: choose another with -o")


def _wait(session: Session, captures: Sequence[RemoteCapture], timeout: int, *, live: bool) -> list[str]:
    """Wait for the end of the captures or for Ctrl-C. Return their error messages."""
    try:
        click.echo(f"Capturing at {' and '.join(str(capture.pod) for capture in captures)}", err=True)
        if live:
            collect.write_header(captures, sys.stdout.buffer)
        collect.wait_complete(captures, timeout, sys.stdout.buffer if live else None)
        return list(collect.problems(captures, session))
    except KeyboardInterrupt:
        return []


def _save(captures: Sequence[RemoteCapture], path: Path) -> str:
    """Download into a file that only the user can read. Leave no file on errors or without packets."""
    with ExitStack() as cleanup:
        try:
            with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
                cleanup.callback(path.unlink)
                collect.write_header(captures, file)
                collect.write_packets(captures, file)
        except OSError as error:
            raise CommandError(f"{path} cannot be written: {error.strerror}") from error
        if not any(capture.received for capture in captures):
            return ""
        cleanup.pop_all()
    return f"Captured packets file: {path}\n"


def _delete(capture: RemoteCapture) -> None:
    try:
        capture.delete()
    except CommandError as error:
        click.echo(error, err=True)
