"""Undo a step that has disconnected the Node from the Kubernetes API, through which antctl would undo it."""

from __future__ import annotations

import re
import socket
import subprocess
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import groupby
from urllib.parse import urlsplit

from agent.container.clean_node import run
from agent.container.links import address_of, ip
from runtime.interrupts import signals_ignored

RECONNECT_TIMEOUT = 20.0  # seconds
_CONNECT_TIMEOUT, _INTERVAL = 3.0, 0.5
_STATE = re.compile(r" (linkdown|dead|offload|trap|rt_offload|rt_trap)\b|(?<=\d)sec\b|\\")  # only in listings


def reachable(api_servers: Collection[str]) -> list[str]:
    """Return the URLs that accept connections. Raises OSError if there are URLs, and none does."""
    deadline = time.monotonic() + RECONNECT_TIMEOUT
    while not (found := list(filter(_accepts, api_servers))) and api_servers:
        if time.monotonic() >= deadline:
            raise OSError(
                f"the Node cannot connect to the Kubernetes API at {', '.join(api_servers)}, so it could not "
                "notice a harmful step. Repair that path, or add --set kubeAPIServerOverride=URL"
            )
        time.sleep(_INTERVAL)
    return found


@contextmanager
def undone_if_disconnected(api_servers: Collection[str]) -> Iterator[ExitStack]:
    """Yield a stack for the callbacks that undo the block.

    If one of the URLs accepts connections before the block but not after it, call them and raise OSError.
    SIGTERM is ignored until then, because it could leave the Node disconnected.
    """
    servers, undo = reachable(api_servers), ExitStack()
    with signals_ignored():
        try:
            yield undo
        finally:
            if lost := _wait_for(servers):
                undo.close()
                result = "could not restore it" if _wait_for(lost) else "has undone the step"
                raise OSError(
                    f"the Node lost its connection to the Kubernetes API at {lost[0]}, and {result}. "
                    "Give it a path to that address that does not depend on the Pod network"
                )


def _wait_for(urls: list[str]) -> list[str]:
    """Return the URLs that accept no connection in time."""
    deadline = time.monotonic() + RECONNECT_TIMEOUT
    while (urls := [url for url in urls if not _accepts(url)]) and time.monotonic() < deadline:
        time.sleep(_INTERVAL)
    return urls


def _accepts(url: str) -> bool:
    try:
        parts = urlsplit(url if "://" in url else f"//{url}")
        socket.create_connection((parts.hostname, parts.port or 443), _CONNECT_TIMEOUT).close()
    except (OSError, ValueError):
        return False
    return True


@contextmanager
def removals_recorded(undo: ExitStack) -> Iterator[None]:
    """Let ``undo`` restore the devices that the block disables, and the addresses and routes that it removes.

    Keep the block short: an address that another program releases meanwhile would come back too.
    """
    before = {family: _describe(family) for family in ("-4", "-6")}
    try:
        yield
    finally:
        for family, commands in before.items():
            present = set(_describe(family))
            undo.callback(_run_all, family, [each for each in commands if each not in present])


def _describe(family: str) -> list[str]:
    """Return the commands of ``ip`` that create the current state, in an order that the kernel accepts."""
    commands = [f"link set dev {link['ifname']} up" for link in ip("link") if "UP" in link["flags"]]
    commands += [
        f"address add {address_of(each)} dev {link['ifname']}{' nodad' * (family == '-6')}"
        for link in ip(family, "address")
        for each in link["addr_info"]
        if each["scope"] != "link"
    ]
    commands += [
        f"neighbour replace {each['dst']} lladdr {each['lladdr']} dev {each['dev']} nud permanent"
        for each in ip(family, "neighbour", "show", "nud", "permanent")
        if "lladdr" in each
    ]
    routes = run("ip", family, "-oneline", "route", "show", "table", "all").splitlines()
    routes.sort(key=lambda route: (" via " in route, _protocol(route)))  # a gateway needs a route first
    return commands + [
        f"route append {_STATE.sub('', each)}" for each in routes if "proto kernel" not in each
    ]


def _protocol(command: str) -> list[str]:
    return re.findall(r" proto (\S+)", command)


def _run_all(family: str, commands: Iterable[str]) -> None:
    """Use one process for each route protocol, because iproute2 6.1 confuses their names and numbers."""
    for _, some in groupby(commands, _protocol):
        script = "".join(f"{command}\n" for command in some)
        subprocess.run(["ip", family, "-force", "-batch", "-"], input=script, text=True, timeout=120)
