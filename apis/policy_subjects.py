"""The ConfigMap ``antrea-policy-subjects``: selectors for the Pods of enforced policies and strict Egresses.

The leading controller writes it. An agent reads it only while no controller is reachable, to decide whether a
new Pod may start. It holds no rules and no policy names. ``binaryData["subjects.v1.json.gz"]`` is a gzipped
JSON list of ``[namespace, namespaceSelector, podSelector]``; selectors are written as for ``kubectl -l``.

Entries about the rules' peers have a ``namespace`` that is not a valid name, so older agents skip them.
``peer:NAMESPACE`` selects Pods that a rule may deny. ``peers:allowed`` says that some rule allows Pods by
their addresses, so that a reused address could inherit it.
"""

from __future__ import annotations

import base64
import gzip
import zlib
from collections.abc import Collection, Mapping
from typing import Final, NamedTuple

import msgspec

from apis import labels

NAME: Final = "antrea-policy-subjects"
KEY: Final = "subjects.v1.json.gz"
MAX_STORED: Final = 900 * 1024  # bytes; a ConfigMap holds 1 MiB
MAX_DECODED: Final = 8 * 1024 * 1024


class Subject(NamedTuple):
    """The Pods that match all three fields. An empty field matches every Pod."""

    namespace: str = ""
    namespace_selector: str = ""
    pod_selector: str = ""

    def selects(
        self, namespace: str, namespace_labels: Mapping[str, str], pod_labels: Mapping[str, str]
    ) -> bool:
        if self.namespace not in ("", namespace):
            return False
        return _may_match(self.namespace_selector, namespace_labels) and _may_match(
            self.pod_selector, pod_labels
        )

    def as_peer(self) -> Subject:
        return self._replace(namespace=_PEER + self.namespace)


_PEER: Final = "peer:"
ALLOWED_PEERS: Final = Subject("peers:allowed")


def denied_peers(subjects: Collection[Subject]) -> list[Subject]:
    """Return the selectors for the Pods that a rule may deny as peers."""
    peers = (each for each in subjects if each.namespace.startswith(_PEER))
    return [each._replace(namespace=each.namespace.removeprefix(_PEER)) for each in peers]


def _may_match(selector: str, found: Mapping[str, str]) -> bool:
    try:
        return labels.parse(selector).matches(found)
    except labels.SelectorError:  # such as a ServiceAccount whose name is too long for a label value
        return True


def encode(subjects: Collection[Subject]) -> str:
    """Encode the Pod selectors as the ConfigMap's compressed value.

    If they do not fit, a Namespace with more than its share gets one selector for all of its Pods.
    """
    sizes: dict[str, int] = {}
    for subject in subjects:
        sizes[subject.namespace] = sizes.get(subject.namespace, 0) + sum(map(len, subject))
    for share in (MAX_DECODED, 65536, 4096, 256, 0):
        kept = {
            Subject(each.namespace) if each.namespace and sizes[each.namespace] > share else each
            for each in subjects
        }
        text = msgspec.json.encode(sorted(kept))
        if len(text) <= MAX_DECODED and len(data := gzip.compress(text, 6, mtime=0)) <= MAX_STORED:
            return base64.b64encode(data).decode()
    return encode([Subject()])


def decode(value: str) -> list[Subject]:
    """Decode the Pod selectors from the ConfigMap's compressed value. Raises ValueError."""
    try:
        text = zlib.decompressobj(wbits=31).decompress(base64.b64decode(value), MAX_DECODED)
        return msgspec.json.decode(text, type=list[Subject])
    except (zlib.error, msgspec.DecodeError) as error:
        raise ValueError(f"{KEY} in the ConfigMap {NAME} is damaged: {error}") from error
