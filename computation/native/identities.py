"""Select label identities for peers with ``scope: ClusterSet``.

An ID is known if exactly one valid LabelIdentity has it. Only known IDs are selected.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable, Iterator, Mapping
from typing import NamedTuple

from apis import ranges
from apis.addresses import parse_cidr
from apis.controlplane import wire
from apis.multicluster.identities import UNKNOWN_ID, label_hash
from apis.multicluster.stretched import NAMESPACE_NAME, IdentitySpec, PeerCluster, parse_labels, split_label
from computation.populations import Selected
from computation.steps import Work


class _Identity(NamedTuple):
    id: int
    namespace_labels: Mapping[str, str]
    pod_labels: Mapping[str, str]

    @property
    def namespace(self) -> str:
        return self.namespace_labels.get(NAMESPACE_NAME, "")

    def matches(self, peer: Selected) -> bool:
        return (peer.pods is None or peer.pods.matches(self.pod_labels)) and (
            peer.namespaces is None or peer.namespaces.matches(self.namespace_labels)
        )


def _candidates(by_namespace: Mapping[str, Iterable[_Identity]], peer: Selected) -> Iterator[_Identity]:
    for identities in (by_namespace.get(peer.namespace, ()),) if peer.namespace else by_namespace.values():
        yield from identities


class Changes:
    """The old and new versions of changed identities by Namespace, and whether any cluster has changed."""

    def __init__(self) -> None:
        self.identities: dict[str, list[_Identity]] = {}
        self.clusters = False

    def affect(self, peers: Iterable[Selected]) -> Generator[None, None, bool]:
        """Return whether rules with these peers must be rebuilt, yielding periodically."""
        work = Work()
        for peer in peers:
            for identity in _candidates(self.identities, peer):
                if identity.matches(peer):
                    return True
                if work.done():
                    yield
            if work.done():
                yield
        return self.clusters


class ClusterSet:
    """The label identities and the other member clusters. Both are empty outside a ClusterSet."""

    def __init__(self) -> None:
        self._by_name: dict[str, _Identity] = {}
        self._by_id: dict[int, list[_Identity]] = {}
        self._known: dict[str, dict[int, _Identity]] = {}  # by Namespace and ID
        self._disconnected: dict[str, PeerCluster] = {}
        self._clusters: dict[str, PeerCluster] = {}
        self._changes = Changes()
        self._encoded_ids: bytes | None = None
        self._encoded_peer: bytes | None = None

    # --- inputs ---

    def set_identity(self, name: str, spec: IdentitySpec | None) -> None:
        """Add, update or delete (None) a LabelIdentity. An invalid one counts as deleted."""
        old, new = self._by_name.get(name), self._parse(spec) if spec and spec.is_valid else None
        if old == new:
            return
        if old is not None:
            del self._by_name[name]
            self._set_owners(old.id, [each for each in self._by_id[old.id] if each is not old])
        if new is not None:
            self._by_name[name] = new
            self._set_owners(new.id, [*self._by_id.get(new.id, ()), new])

    def _parse(self, spec: IdentitySpec) -> _Identity:
        identity = _Identity(spec.id, *map(parse_labels, split_label(spec.label)))
        latest = next(reversed(self._known.get(identity.namespace, {}).values()), identity)
        if latest.namespace_labels == identity.namespace_labels:  # share them to save memory
            return identity._replace(namespace_labels=latest.namespace_labels)
        return identity

    def _set_owners(self, number: int, owners: list[_Identity]) -> None:
        before = self._by_id.pop(number, [])
        if len(before) == 1:
            namespace = self._mark_changed(before[0])
            del self._known[namespace][number]
            if not self._known[namespace]:
                del self._known[namespace]
        if len(owners) == 1:
            self._known.setdefault(self._mark_changed(owners[0]), {})[number] = owners[0]
        if owners:
            self._by_id[number] = owners

    def _mark_changed(self, identity: _Identity) -> str:
        """Record the change, and return the identity's Namespace."""
        self._changes.identities.setdefault(identity.namespace, []).append(identity)
        self._encoded_ids = None
        return identity.namespace

    def set_cluster(self, name: str, cluster: PeerCluster | None) -> None:
        """Add, update or delete (None) the cluster of a ClusterInfoImport."""
        if self._clusters.pop(name, None) != cluster:
            self._changes.clusters = True
            self._encoded_peer = None
        if cluster is not None:
            self._clusters[name] = cluster

    @property
    def changed(self) -> bool:
        return bool(self._changes.identities or self._changes.clusters)

    def take_changes(self) -> Changes:
        changes, self._changes = self._changes, Changes()
        return changes

    # --- results ---

    def select(self, peer: Selected, work: Work) -> Generator[None, None, set[int]]:
        """Return the IDs that a peer selects, yielding periodically."""
        found = set()
        for identities in (self._known.get(peer.namespace, {}),) if peer.namespace else self._known.values():
            for identity in identities.values():
                if identity.matches(peer):
                    found.add(identity.id)
                if work.done():
                    yield
        return found

    def known_identities(self) -> bytes:
        """Return a policy's encoded ``knownLabelIdentities``."""
        if self._encoded_ids is None:
            ids = set[int]().union(*self._known.values())
            self._encoded_ids = wire.known_identity_fields(ranges.merge(ids))
        return self._encoded_ids

    @property
    def unknown_peer(self) -> bytes:
        """The encoded peer for unknown identities. Older agents match all other clusters' addresses."""
        if self._encoded_peer is None:
            sources = sorted({network for each in self._clusters.values() for network in each.sources})
            blocks = [wire.ip_block(parse_cidr(str(network))) for network in sources]
            self._encoded_peer = wire.unknown_identities_peer(blocks)
        return self._encoded_peer

    def id_of(self, label: str) -> int:
        """Return the ID of a normalized label, or UNKNOWN_ID."""
        identity = self._by_name.get(label_hash(label))
        return identity.id if identity and len(self._by_id[identity.id]) == 1 else UNKNOWN_ID

    def cluster(self, cluster_id: str) -> PeerCluster | None:
        return next((each for each in self._clusters.values() if each.id == cluster_id), None)

    def set_disconnected(self, name: str, cluster: PeerCluster | None) -> None:
        self._disconnected.pop(name, None)
        if cluster is not None:
            self._disconnected[name] = cluster

    def disconnected_at(self, ip: str) -> str:
        """Return the ID of the disconnected cluster for which Nodes drop packets to this IP, if any."""
        return min((each.id for each in self._disconnected.values() if each.has(ip)), default="")

    def cluster_at(self, ip: str) -> PeerCluster | None:
        """Return the cluster to which a tunnel carries the packets for this IP, if any."""
        connected = (each for name, each in self._clusters.items() if name not in self._disconnected)
        return min((each for each in connected if each.has(ip)), default=None)
