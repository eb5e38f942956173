"""A client for the VICI socket of charon, strongSwan's IKE daemon. Every call blocks, so use a thread."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import vici
from vici.exception import CommandException, DeserializationException, EventUnknownException, SessionException

TIMEOUT = 10.0  # seconds for an answer of the daemon
EXCHANGE = 3.0  # seconds for which an exchange with a peer is followed; the daemon goes on by itself

# ovs-monitor-ipsec's names: the port, for UDP the direction, and how often its options have changed.
_CONNECTION = re.compile(r"(.*-[0-9a-f]{6})(?:-in|-out)?-\d+")


class Association(NamedTuple):
    """An IKE_SA. ``children``: the names of its CHILD_SAs whose keys the kernel has."""

    id: str
    name: str
    established: bool
    children: frozenset[str]


@dataclass(slots=True)
class Tunnel:
    """charon's state for one tunnel port: the configured CHILD_SA names and the IKE_SAs."""

    configured: set[str] = field(default_factory=set)
    associations: list[Association] = field(default_factory=list)

    @property
    def current(self) -> list[Association]:
        return [each for each in self.associations if each.name in self.configured]

    @property
    def outdated(self) -> list[Association]:
        """IKE_SAs of a previous key or certificate, or of a deleted port."""
        return [each for each in self.associations if each.name not in self.configured]

    @property
    def missing(self) -> list[str]:
        return sorted(self.configured.difference(*(each.children for each in self.current)))


class Charon:
    """A VICI client. Methods raise OSError if the daemon does not respond."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def tunnels(self) -> dict[str, Tunnel]:
        """Return charon's connections and SAs by port name."""
        found: dict[str, Tunnel] = {}
        with self._session() as session:
            for port, _, connection in _of_ports(session.list_conns()):
                found.setdefault(port, Tunnel()).configured.update(connection["children"])
            for port, name, sa in _of_ports(session.list_sas()):
                children = frozenset(
                    one["name"].decode() for one in sa["child-sas"].values() if _carries(one)
                )
                association = Association(sa["uniqueid"].decode(), name, "established" in sa, children)
                found.setdefault(port, Tunnel()).associations.append(association)
        return found

    def initiate(self, child: str) -> list[str] | None:
        """Initiate a CHILD_SA. Return None on success, otherwise charon's log of the attempt."""
        said = []
        with self._session() as session:
            try:
                for event in session.initiate({"child": child, "timeout": int(EXCHANGE * 1000)}):
                    said.append(event["msg"].decode(errors="replace"))
            except CommandException as error:
                return [*said, str(error)]
        return None

    def terminate(self, association: Association) -> None:
        """Delete an IKE_SA, if it still exists, without waiting for the peer's confirmation."""
        with self._session() as session, suppress(CommandException):
            list(session.terminate({"ike-id": association.id, "force": "yes", "timeout": -1}))

    @contextmanager
    def _session(self) -> Iterator[vici.Session]:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(TIMEOUT)
            connection.connect(str(self.path))
            try:
                yield vici.Session(connection)
            except (DeserializationException, EventUnknownException, SessionException) as error:
                raise OSError(f"invalid response from charon: {error}") from error


def _of_ports(listed: Iterator[Mapping[str, Any]]) -> Iterator[tuple[str, str, Any]]:
    for entry in listed:
        for name, value in entry.items():
            if named := _CONNECTION.fullmatch(name):
                yield named[1], name, value


def _carries(child: Mapping[str, Any]) -> bool:
    """Return whether a CHILD_SA can carry tunnel traffic. A half-configured peer narrows the traffic
    selectors to one pair of UDP ports, which no tunnel uses.
    """
    ends = (child.get("local-ts", ()), child.get("remote-ts", ()))
    narrowed = all(b"[udp/" in selector for end in ends for selector in end)
    return child["state"] in (b"INSTALLED", b"REKEYING", b"UPDATING") and not narrowed
