"""Report in a policy's status which fields of its peers have no effect."""

from __future__ import annotations

from itertools import islice

from apis.antrea.policies import AntreaPolicy
from apis.kubernetes.meta import Condition
from computation.native.reading import ignored_peer_fields
from controller.core.status.writer import condition
from controller.features.antreapolicy.status.clustersets import SHOWN


def mixed_peers(policy: AntreaPolicy) -> Condition | None:
    """Return a condition that names the first peers which combine an ipBlock or fqdn with another field."""
    message = ". ".join(islice(ignored_peer_fields(policy), SHOWN))
    return condition("PeerFieldIgnored", True, "MixedPeer", message) if message else None
