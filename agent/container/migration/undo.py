"""Undo a step that has disconnected the Node from the Kubernetes API, through which antctl would undo it."""

from __future__ import annotations

import re
import socket
import subprocess
import time
from collections.abc import Collection, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import groupby
from urllib.parse import urlsplit

from agent.container.clean_node import run
from agent.container.links import address_of, ip
from runtime.interrupts import signals_ignored

RECONNECT_TIMEOUT = 20.0  # seconds
_CONNECT_TIMEOUT, _INTERVAL = 3.0, 0.5
_STATE = re.compile(r" (linkdown|dead|offload|trap|rt_offload|rt_trap)\b|(?<=\d)sec\b|\\")  # only in listings
# A listing repeats a nexthop object's fields in each of its routes, which `ip route` rejects as input.
_NEXT_HOPS = re.compile(r"\s(via( inet6?)? \S+|dev \S+|weight \d+|nexthop|onlink)")
_FAMILIES = ("-4", "-6")
_Command = tuple[str, str]  # the flag of an IP family, if any, and a command of `ip`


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
    before = list(_describe())
    try:
        yield
    finally:
        present = set(_describe())
        undo.callback(_run_all, [each for each in before if each not in present])


def _describe() -> Iterator[_Command]:
    """Yield the commands that create the current state, in an order that the kernel accepts."""
    yield from (("", f"link set dev {link['ifname']} up") for link in ip("link") if "UP" in link["flags"])
    for family in _FAMILIES:
        flag = " nodad" if family == "-6" else ""
        for link in ip(family, "address"):
            for each in link["addr_info"]:
                if each["scope"] != "link":
                    yield family, f"address add {address_of(each)} dev {link['ifname']}{flag}"
        for each in ip(family, "neighbour", "show", "nud", "permanent"):
            if "lladdr" in each:
                yield family, "neighbour replace {dst} lladdr {lladdr} dev {dev} nud permanent".format(**each)
    with suppress(subprocess.CalledProcessError):  # Linux has nexthop objects since 5.3
        for family, selector in (("-4", ()), ("-6", ()), ("", ("groups",))):
            for each in _list(family, "nexthop", "show", *selector):
                yield family, f"nexthop replace {re.sub(' scope [a-z]+', '', each)}"
    for family in _FAMILIES:
        routes = [
            each for each in _list(family, "route", "show", "table", "all") if "proto kernel" not in each
        ]
        routes.sort(key=lambda route: (" via " in route, _protocol(route)))  # a gateway needs a route first
        for route in routes:
            yield family, f"route append {_NEXT_HOPS.sub('', route) if ' nhid ' in route else route}"


def _list(family: str, *arguments: str) -> list[str]:
    return _STATE.sub("", run("ip", *family.split(), "-oneline", *arguments)).splitlines()


def _protocol(command: str) -> list[str]:
    return re.findall(r" proto (\S+)", command)


def _run_all(commands: Iterable[_Command]) -> None:
    """Use one process for each route protocol, because iproute2 6.1 confuses their names and numbers."""
    for (family, _), some in groupby(commands, lambda each: (each[0], _protocol(each[1]))):
        script = "".join(f"{command}\n" for _, command in some)
        subprocess.run(["ip", *family.split(), "-force", "-batch", "-"], input=script, text=True, timeout=120)
