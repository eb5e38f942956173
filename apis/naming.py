"""Name address groups and applied-to groups, so that equal selectors share one group.

A group's selectors have a canonical text, the *normal form*. The group's name and uid are the version 5 UUID
of that text in Antrea's UUID namespace, so all controllers and upstream's tools derive the same name (Antrea
v2.7, controller/types/group.go).

The form includes only selectors that are set: ``namespace=a`` and ``namespace=a And podSelector=`` are two
groups with equal members. A namespace selector replaces the namespace.
"""

from __future__ import annotations

import uuid
from hashlib import sha1
from typing import Final

from apis.labels import LabelSelector, Selector, SelectorError, from_label_selector

UUID_NAMESPACE: Final = uuid.UUID("e4f24a48-ca1f-4d5b-819c-ea7632b22115")
_BEGUN: Final = sha1(UUID_NAMESPACE.bytes, usedforsecurity=False)
_SEPARATOR: Final = " And "
_VARIANT: Final = {f"{digit:x}": f"{digit & 0x3 | 0x8:x}" for digit in range(16)}

# Every pod carries this label in selections, made from spec.serviceAccountName.
SERVICE_ACCOUNT_LABEL: Final = "internal.antrea.io/service-account"


def normal_form(
    namespace: str = "",
    pod_selector: Selector | None = None,
    namespace_selector: Selector | None = None,
    external_entity_selector: Selector | None = None,
    node_selector: Selector | None = None,
) -> str:
    """Return the canonical text of a group's selectors, from which its name is derived."""
    # What stands before the equals signs differs, so this order is the sorted one.
    parts = []
    if external_entity_selector is not None:
        parts.append(f"eeSelector={external_entity_selector.text}")
    if namespace_selector is not None:
        parts.append(f"namespaceSelector={namespace_selector.text}")
    elif namespace:
        parts.append(f"namespace={namespace}")
    if node_selector is not None:
        parts.append(f"nodeSelector={node_selector.text}")
    if pod_selector is not None:
        parts.append(f"podSelector={pod_selector.text}")
    return _SEPARATOR.join(parts)


def group_name(form: str) -> str:
    """Return a group's name: the version 5 UUID of its selectors' canonical text.

    This equals ``uuid.uuid5`` but is three times as fast; a large cluster needs 100,000 names at startup.
    """
    digest = _BEGUN.copy()
    digest.update(form.encode())
    text = digest.hexdigest()
    # The version takes the place of the 13th digit, the variant the upper bits of the 17th.
    return f"{text[:8]}-{text[8:12]}-5{text[13:16]}-{_VARIANT[text[16]]}{text[17:20]}-{text[20:32]}"


def service_group_name(namespace: str, name: str) -> str:
    """The name of the applied-to group that stands for a NodePort Service."""
    return group_name(f"{namespace}/{name}")


def group_key(namespace: str, name: str) -> str:
    """Return the key of a Group (namespace/name) or ClusterGroup (name), which also names its computed
    groups.
    """
    return f"{namespace}/{name}" if namespace else name


def lenient_selector(selector: LabelSelector | None) -> Selector | None:
    """Parse a selector as upstream does for group names, treating an invalid one as unset.

    Use it only to compare names with upstream's: in a policy, the invalid selector would match everything.
    """
    try:
        return from_label_selector(selector)
    except SelectorError:
        return None
