"""Interfaces through which one feature uses another without importing it.

The providing feature inherits from the interface. A later feature gets it with ``agent.find(Interface)``.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Protocol

import msgspec

from agent.core.cni.chained import ChainedAttacher
from agent.core.cni.dependencies import PoolIPAM
from agent.core.cni.locks import KeyedLocks
from agent.core.cni.requests import Request
from agent.core.conntrack.entries import Entry
from agent.net.model import IPAddress, IPNetwork, PolicyRule, ServiceName
from apis.antrea import connectivity, pathmtu
from apis.antrea.drops import DropReason
from apiserver.diagnostics.bundles import SupportBundles


class UsedEgress(msgspec.Struct, frozen=True):
    """The Egress through which a packet leaves the cluster. ``node`` holds the Egress IP."""

    name: str
    ip: str
    node: str
    uid: str = ""


class Egresses(Protocol):
    def used_by(
        self, source: IPAddress, mark: int, destination: IPAddress | None = None
    ) -> UsedEgress | None:
        """Return the Egress of a packet. ``mark`` is 0 if it leaves from another Node.

        The result has no IP if the Egress drops the packet. For a list of IPs, use ``by_number``.
        """

    def by_number(self, number: int) -> UsedEgress | None:
        """Return the Egress IP that has this EGRESS_NUMBER in a packet's registers or connection mark."""

    async def caught_up(self, timeout: float) -> bool:
        """Wait until all known Egresses are realized on this Node. Return False on timeout."""


class LocalEgressIPs:
    """The Egress IPs that this Node owns and is ready to serve."""

    def __init__(self) -> None:
        self.names: Mapping[IPAddress, str] | None = None  # each IP's Egress; None until synced
        self.may_be_advertised = True  # False once it is known that no BGPPolicy advertises Egress IPs
        self._listeners: list[Callable[[], None]] = []

    def on_change(self, listener: Callable[[], None]) -> None:
        self._listeners.append(listener)

    def replace(self, names: Mapping[IPAddress, str]) -> None:
        if names != self.names:
            self.names = names
            for listener in self._listeners:
                listener()


class EgressProvider:
    egresses: Egresses | None  # None if Egress is disabled
    local_ips: LocalEgressIPs | None = None  # likewise

    def remote_ips(self) -> Mapping[IPAddress, str]:
        """Return the assigned Egress IPs to which local Pods' traffic is tunneled, each with its Node."""
        return {}


class ServiceProxy(ABC):
    @abstractmethod
    async def wait_synced(self) -> None:
        """Wait until the flows of all Services are declared."""

    def service_of(self, entry: Entry) -> tuple[ServiceName | None, bool]:
        """Return the Service of a load-balanced connection, and whether it has used an external address."""
        return None, False


class PolicyBypass(ABC):
    @abstractmethod
    def bypass_rules(self) -> list[PolicyRule]:
        """Return Allow rules for the traffic that skips all policies."""


class SupportBundleProvider:
    bundles: SupportBundles


class FileUploadProvider(ABC):
    @abstractmethod
    async def upload(self, path: Path, url: str, host_key: bytes, username: str, password: str) -> None:
        """Copy a file into the directory at an SFTP URL, with retries. Raises OSError."""


class CNIProvider:
    chained: ChainedAttacher | None = None  # None unless Antrea is chained after a primary plugin
    port_locks: KeyedLocks  # by port name; an interface is not detached while its lock is held


class IPAMPluginProvider:
    ipam_plugin: Callable[[Request], Awaitable[bytes]]  # runs a command that another CNI plugin delegates


class PoolNetworks(Protocol):
    """The addresses that IPPools can give to Pods."""

    @property
    def synced(self) -> bool: ...

    @property
    def networks(self) -> list[IPNetwork]: ...

    def on_change(self, listener: Callable[[], None]) -> None: ...


class BridgingProvider(ABC):
    pool_pods: PoolIPAM
    pool_networks: PoolNetworks

    @abstractmethod
    def is_pool_ip(self, packed: bytes) -> bool:
        """Return whether the address is in a range of an IPPool."""


class NodePortProvider(ABC):
    @abstractmethod
    def service_name(self, protocol: int, pod_ip: bytes, node_port: int) -> str:
        """Return the names of the Services behind a NodePortLocal port, or an empty string."""


class PathMTUProvider(ABC):
    @abstractmethod
    def mtu_report(self) -> pathmtu.Report:
        """Return the latest measurements of the paths to other Nodes."""


class ConnectivityProvider(ABC):
    @abstractmethod
    def connectivity_report(self) -> connectivity.Report:
        """Return the latest results of the probes of other Nodes."""


class RuleCounters(ABC):
    """A feature that evaluates policy rules itself, instead of with flows."""

    @abstractmethod
    def take_counts(self) -> list[tuple[PolicyRule, int, int]]:
        """Return the packets and bytes that each rule has matched since the last call."""


class DropCounter(ABC):
    """A feature that counts packets which neither a flow nor an nftables rule drops."""

    @abstractmethod
    def dropped(self) -> Counter[DropReason]:
        """Return the totals since the agent started, without I/O."""


class RoutedEncryption(ABC):
    """Encryption that can cover any address of a peer Node (WireGuard)."""

    @abstractmethod
    async def carry(self, owners: Mapping[IPAddress, str]) -> None:
        """Encrypt traffic to these Egress IPs. ``owners`` maps each to the name of its Node."""


class TunnelEncryption(ABC):
    """Encryption that covers one address of each peer Node (IPsec). Prefer ``NodeController.tunnel_end``."""

    @abstractmethod
    def end_of(self, node: str) -> IPAddress | None:
        """Return the address of a peer Node to which tunnels are encrypted."""
