"""host-local IPAM: allocate addresses from the Node's Pod CIDRs to containers.

Each reservation is a file named after the address that holds the container ID and interface name. The layout
is that of the CNI host-local plugin, so either can take over the other's directory. A crash at any point
leaves each reserved address with exactly one owner:

- a file is written under a temporary name and then linked, which fails if the address is taken;
- the round-robin position advances before the reservation is made.

Addresses are reused as late as possible: released ones are skipped while any other is free, and are then
reused oldest first. Addresses that the Node or another plugin's Pods use are skipped.
"""

from __future__ import annotations

import fcntl
import ipaddress
import os
import tempfile
import threading
from collections import OrderedDict
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain, islice
from pathlib import Path

import msgspec

from agent.host.foreign_addresses import ForeignAddresses
from agent.net.model import IPAddress, IPNetwork
from runtime import log

logger = log.get(__name__)

_LOCK = "lock"
_POSITION = "last_reserved_ip."  # + index of the family's range, as host-local numbers its range sets
_NEVER = -1
_REMEMBERED = 65536  # released addresses tracked per range


class NoFreeAddress(Exception):
    """All addresses of a pod CIDR are reserved."""


class Owner(msgspec.Struct, frozen=True):
    container_id: str
    ifname: str

    def encode(self) -> bytes:
        return f"{self.container_id}\r\n{self.ifname}".encode()


def _decode_owner(content: bytes) -> Owner:
    """Parse a reservation file. Malformed content gives an owner that no DEL matches, not an error."""
    container_id, _, ifname = content.decode(errors="replace").strip().partition("\n")
    return Owner(container_id.strip(), ifname.strip())


class _Range:
    """The allocatable addresses of a Pod CIDR: all but the network, gateway and broadcast addresses."""

    def __init__(self, index: int, cidr: IPNetwork) -> None:
        self.index = index
        self.cidr = cidr
        self.first = cidr[2]
        self.last = cidr[-2] if cidr.version == 4 else cidr[-1]
        self.released: OrderedDict[IPAddress, None] = OrderedDict()

    def after(self, position: IPAddress | None) -> Iterator[IPAddress]:
        """Yield each address once, starting after ``position`` and wrapping around."""
        first, last = int(self.first), int(self.last)
        start = int(position) + 1 if position is not None and first <= int(position) < last else first
        make = ipaddress.IPv4Address if self.cidr.version == 4 else ipaddress.IPv6Address
        for number in range(start, last + 1):
            yield make(number)
        for number in range(first, start):
            yield make(number)

    def note_released(self, ip: IPAddress) -> None:
        self.released.pop(ip, None)
        self.released[ip] = None
        if len(self.released) > _REMEMBERED:
            self.released.popitem(last=False)


class HostLocalIPAM:
    """Allocates Pod IPs from one or two Pod CIDRs, with a file for each. It blocks, so call it in a
    thread.
    """

    def __init__(
        self, directory: str | Path, pod_cidrs: Sequence[IPNetwork], foreign: ForeignAddresses | None = None
    ) -> None:
        """Create an allocator that stores its reservations in ``directory``, which is created on first use.

        Raises ValueError if a CIDR is too small for a Pod.
        """
        self.directory = Path(directory)
        for cidr in pod_cidrs:
            if cidr.num_addresses < 4:
                raise ValueError(f"The podCIDR {cidr} has no room for a gateway and a pod.")
        self._ranges = [_Range(index, cidr) for index, cidr in enumerate(pod_cidrs)]
        self._reserved: dict[IPAddress, Owner] = {}
        self._foreign = foreign
        self._of_other_pods: set[IPAddress] = set()  # as of the last search for free addresses
        self._seen_change = _NEVER  # mtime of the directory, ns
        self._mutex = threading.Lock()
        self._unread: set[str] = set()  # files already warned about

    def allocate(
        self, container_id: str, ifname: str = "eth0", preferred: Collection[str] = ()
    ) -> tuple[IPAddress, ...]:
        """Allocate one address from each CIDR, if possible from ``preferred``. Idempotent for the same
        interface. Raises NoFreeAddress or OSError after rolling back.
        """
        with self._locked():
            self._find_other_pods()
            return self._allocate(Owner(container_id, ifname), preferred)

    def allocate_each(
        self, owners: Sequence[Owner], preferred: Collection[str] = ()
    ) -> list[tuple[IPAddress, ...] | Exception]:
        """Return the result or the error of ``allocate`` for each owner. Raises OSError."""
        outcomes: list[tuple[IPAddress, ...] | Exception] = []
        with self._locked():
            self._find_other_pods()
            for owner in owners:
                try:
                    outcomes.append(self._allocate(owner, preferred))
                except (NoFreeAddress, OSError) as error:
                    outcomes.append(error)
            if any(isinstance(each, OSError) for each in outcomes):
                self._load()  # a failed write may mean that the directory has changed
        return outcomes

    def release(self, container_id: str, ifname: str = "eth0") -> tuple[IPAddress, ...]:
        """Release and return the interface's addresses, if any. Raises OSError."""
        owner = Owner(container_id, ifname)
        with self._locked():
            addresses = tuple(ip for ip, other in self._reserved.items() if other == owner)
            for ip in addresses:
                self._free(ip)
            return addresses

    def addresses(self, container_id: str, ifname: str = "eth0") -> tuple[IPAddress, ...]:
        """Return the interface's addresses, IPv4 first."""
        owner = Owner(container_id, ifname)
        with self._locked():
            found = [ip for ip, other in self._reserved.items() if other == owner]
        return tuple(sorted(found, key=lambda ip: ip.version))

    def upcoming(self, count: int) -> list[IPAddress]:
        """Return the addresses that are next in turn, up to ``count`` from each CIDR."""
        if not self._ranges:
            return []
        with self._locked():
            self._find_other_pods()
            return [ip for span in self._ranges for ip in islice(self._free_addresses(span), count)]

    def collect(self, keep: Collection[IPAddress]) -> tuple[IPAddress, ...]:
        """Release and return all addresses not in ``keep``; a crash or a lost DEL leaked them."""
        with self._locked():
            leaked = tuple(ip for ip in self._reserved if ip not in keep)
            for ip in leaked:
                self._free(ip)
            return leaked

    def recently_used(self, released: int) -> list[IPAddress]:
        """Return up to ``released`` free addresses of each CIDR, oldest first, and then the reserved ones."""
        with self._locked():
            free = [ip for span in self._ranges for ip in islice(reversed(span.released), released)]
            return [ip for ip in reversed(free) if ip not in self._reserved] + list(self._reserved)

    def reuse_last(self, addresses: Iterable[IPAddress]) -> None:
        """Treat the addresses as released in this order. Reservations stay."""
        with self._mutex:
            for ip in addresses:
                self._note_released(ip)

    @property
    def reservations(self) -> dict[IPAddress, Owner]:
        with self._locked():
            return dict(self._reserved)

    def usage(self) -> list[tuple[str, int, int]]:
        """Return each CIDR with its used and total addresses, as of the last operation. Never blocks."""
        reserved = list(self._reserved)  # a copy, because another thread may be allocating
        return [
            (str(span.cidr), sum(ip in span.cidr for ip in reserved), int(span.last) - int(span.first) + 1)
            for span in self._ranges
        ]

    # Everything below runs with the lock held.

    @contextmanager
    def _locked(self) -> Iterator[None]:
        with self._mutex:
            self.directory.mkdir(mode=0o755, parents=True, exist_ok=True)
            fd = os.open(self.directory / _LOCK, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            try:
                fcntl.flock(fd, fcntl.LOCK_EX)
                if self._seen_change == _NEVER:
                    self._remove_leftovers()
                if self.directory.stat().st_mtime_ns != self._seen_change:
                    self._load()
                yield
                self._seen_change = self.directory.stat().st_mtime_ns
            except BaseException:
                self._seen_change = _NEVER  # interrupted: reload the directory next time
                raise
            finally:
                os.close(fd)

    def _load(self) -> None:
        self._reserved = {}
        for entry in os.scandir(self.directory):
            try:
                ip = ipaddress.ip_address(entry.name)
            except ValueError:
                continue
            try:
                self._reserved[ip] = owner = _decode_owner(Path(entry.path).read_bytes())
            except FileNotFoundError:
                continue
            if not owner.container_id or not owner.container_id.isprintable():
                self._complain(entry.path, "it names no container: the address stays reserved")

    def _remove_leftovers(self) -> None:
        for path in self.directory.glob(".new-*"):
            path.unlink(missing_ok=True)

    def _allocate(self, owner: Owner, preferred: Collection[str]) -> tuple[IPAddress, ...]:
        present = {ip for ip, other in self._reserved.items() if other == owner}
        addresses, taken = [], []
        try:
            for span in self._ranges:
                ip = next((ip for ip in present if ip in span.cidr), None)
                if ip is None:
                    ip = self._reserve(span, owner, preferred)
                    taken.append(ip)
                addresses.append(ip)
        except (NoFreeAddress, OSError):
            for ip in taken:
                self._free(ip)
            raise
        return tuple(addresses)

    def _reserve(self, span: _Range, owner: Owner, preferred: Collection[str]) -> IPAddress:
        ip = self._choose(span, preferred)
        self._write(f"{_POSITION}{span.index}", str(ip).encode(), replace=True)
        self._write(str(ip), owner.encode(), replace=False)
        self._reserved[ip] = owner
        span.released.pop(ip, None)
        return ip

    def _choose(self, span: _Range, preferred: Collection[str]) -> IPAddress:
        # The preferred addresses are the next ones in turn, or were released by a Pod that had to wait.
        nearby = chain(islice(self._free_addresses(span), len(preferred)), span.released if preferred else ())
        wanted = (ip for ip in nearby if str(ip) in preferred and self._is_free(ip))
        for ip in chain(wanted, self._free_addresses(span)):
            return ip
        raise NoFreeAddress(
            f"No address of {span.cidr} is free: all are reserved in {self.directory}, "
            "or used by the Node or by another plugin's Pods."
        )

    def _free_addresses(self, span: _Range) -> Iterator[IPAddress]:
        """Yield the free addresses in the order of allocation. Released ones come last, oldest first."""
        unused = (ip for ip in span.after(self._position(span)) if ip not in span.released)
        return (ip for ip in chain(unused, span.released) if self._is_free(ip))

    def _is_free(self, ip: IPAddress) -> bool:
        if ip in self._reserved or ip in self._of_other_pods:
            return False
        return self._foreign is None or not self._foreign.has_host_route(ip)

    def _find_other_pods(self) -> None:
        found = self._foreign.of_pods() if self._foreign else set()
        for gateway in (found - self._of_other_pods) & {span.cidr[1] for span in self._ranges}:
            logger.warning("A Pod of another plugin has the gateway's address %s. Recreate it", gateway)
        self._of_other_pods = found

    def _position(self, span: _Range) -> IPAddress | None:
        path = self.directory / f"{_POSITION}{span.index}"
        try:
            ip = ipaddress.ip_address(path.read_text().strip())
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            self._complain(str(path), f"{error}: the search for a free address begins with the first")
            return None
        return ip if ip.version == span.cidr.version else None

    def _complain(self, path: str, what: str) -> None:
        """Log a warning, once per file."""
        if path not in self._unread:
            self._unread.add(path)
            logger.warning("The file %s of the address store cannot be used: %s", path, what)

    def _free(self, ip: IPAddress) -> None:
        (self.directory / str(ip)).unlink(missing_ok=True)
        self._reserved.pop(ip, None)
        self._note_released(ip)

    def _note_released(self, ip: IPAddress) -> None:
        for span in self._ranges:
            if ip in span.cidr:
                span.note_released(ip)

    def _write(self, name: str, content: bytes, *, replace: bool) -> None:
        fd, aside = tempfile.mkstemp(prefix=".new-", dir=self.directory)
        try:
            with os.fdopen(fd, "wb") as file:
                file.write(content)
            if replace:
                os.replace(aside, self.directory / name)
            else:
                os.link(aside, self.directory / name)
        finally:
            Path(aside).unlink(missing_ok=True)
