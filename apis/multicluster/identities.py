"""Label identities: the labels of a Pod and its Namespace, as one string with a numeric ID."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

UNKNOWN_ID = 0xFFFFFF  # sent by a Pod whose labels have no ID yet
MAX_ID = UNKNOWN_ID - 1


def normalized_label(namespace_labels: Mapping[str, str], pod_labels: Mapping[str, str]) -> str:
    """Return ``ns:K=V,…&pod:K=V,…``. As in Antrea, whole pairs are sorted: ``a.b=1`` precedes ``a=1``."""
    return f"ns:{join_labels(namespace_labels)}&pod:{join_labels(pod_labels)}"


def join_labels(labels: Mapping[str, str]) -> str:
    return ",".join(sorted(f"{key}={value}" for key, value in labels.items()))


def label_hash(label: str) -> str:
    """Return the name of the normalized label's ResourceImport and LabelIdentity."""
    return hashlib.sha1(label.encode(), usedforsecurity=False).hexdigest()[:16]
