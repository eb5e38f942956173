"""Detect ExternalNodes that share an IP with a Pod or another ExternalNode."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from apis.addresses import AddressError, to_bytes
from apis.antrea.externalnodes import ExternalNode
from apis.kubernetes.core import Pod
from controller.core.informers.inputs import Key

_NAMED = 3  # conflicting objects listed in one message


class _Holders:
    """The addresses (16 bytes) of the objects of one kind."""

    def __init__(self) -> None:
        self._addresses: dict[Key, tuple[bytes, ...]] = {}
        self._holders: dict[bytes, tuple[Key, ...]] = {}

    def of(self, address: bytes) -> tuple[Key, ...]:
        return self._holders.get(address, ())

    def put(self, key: Key, texts: Iterable[str]) -> set[bytes]:
        """Replace an object's IPs, and return those added or removed."""
        old, new = set(self._addresses.pop(key, ())), set()
        for text in texts:
            with suppress(AddressError):
                new.add(to_bytes(text))
        if new:
            self._addresses[key] = tuple(new)
        for address in new - old:
            self._holders[address] = (*self.of(address), key)
        for address in old - new:
            if others := tuple(other for other in self._holders.pop(address) if other != key):
                self._holders[address] = others
        return old ^ new


class Addresses:
    """Indexes Pod and ExternalNode IPs. Calls ``concerned`` for ExternalNodes whose IPs change owners."""

    def __init__(self) -> None:
        self._pods, self._nodes = _Holders(), _Holders()
        self.concerned: Callable[[Key], None] = lambda key: None

    def pod_seen(self, key: Key, pod: Pod | None) -> None:
        texts = []
        if pod and not pod.spec.host_network and pod.status.phase not in ("Succeeded", "Failed"):
            texts = [entry.ip for entry in pod.status.pod_ips or ()]
        self._notify(self._pods.put(key, texts))

    def node_seen(self, key: Key, node: ExternalNode | None) -> None:
        self._notify(self._nodes.put(key, (node.interface.ips or ()) if node else ()))

    def _notify(self, changed: Iterable[bytes]) -> None:
        for key in {key for address in changed for key in self._nodes.of(address)}:
            self.concerned(key)

    def conflict(self, key: Key, node: ExternalNode) -> tuple[str, str] | None:
        """Return the condition reason and message for the ExternalNode's first conflicting IP, or None."""
        for address in node.interface.addresses:
            packed = to_bytes(str(address))
            if pods := self._pods.of(packed):
                return "PodAddress", (
                    f"{address} is the address of Pod {_names(pods)}, and policies cannot tell the two "
                    "apart: give the machine an address outside of the pod network"
                )
            if others := [other for other in self._nodes.of(packed) if other != key]:
                return "DuplicateAddress", (
                    f"{address} is also an address of ExternalNode {_names(others)}, and policies cannot "
                    "tell them apart: keep one ExternalNode for each machine"
                )
        return None


def _names(keys: Iterable[Key]) -> str:
    names = sorted("/".join(key) for key in keys)
    return ", ".join(names[:_NAMED]) + (" and others" if len(names) > _NAMED else "")
