"""The sources and destinations that the model knows."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from apis.naming import SERVICE_ACCOUNT_LABEL

POD: Final = "Pod"
NODE: Final = "Node"
ENTITY: Final = "ExternalEntity"
SERVICE: Final = "Service"  # the NodePorts and external IPs of a Service that a policy is applied to
REMOTE_POD: Final = "ClusterSet"  # a Pod of another cluster
ADDRESSES: Final = "Addresses"  # all other addresses, and their domain names

ANY_VALUE: Final = "*"  # of a label that a selector requires to exist

Labels = tuple[tuple[str, str], ...]  # sorted

_STAND_IN: Final = re.compile(r"(?:(node|externalentity|clusterset)/)?(?:([^/{}]+|\{[^{}]*\})/)?\{([^{}]*)\}")


class Member(NamedTuple):
    """A source or destination.

    A *stand-in* has no name. It represents the unknown objects that a selector would match, and has the
    ``labels`` that the selector requires. If its Namespace is unknown too, ``namespace_labels`` is set.
    ``address`` is set if policies may tell the addresses of one object apart.
    """

    kind: str
    namespace: str = ""
    name: str = ""
    address: str = ""
    labels: Labels = ()
    namespace_labels: Labels = ()

    @property
    def is_known_pod(self) -> bool:
        return self.kind == POD and bool(self.name)

    def __str__(self) -> str:
        """Return text such as ``shop/web``, ``shop/{app=db}``, ``{team=a}/{}`` or ``node/worker``."""
        if self.kind == ADDRESSES:
            return "other addresses"
        kind = "" if self.kind == POD else self.kind.lower()
        namespace = braced(self.namespace_labels) if len(self.namespace_labels) > 1 else self.namespace
        text = "/".join(filter(None, (kind, namespace, self.name or braced(self.labels))))
        return f"{text}@{self.address}" if self.address else text


def braced(labels: Labels) -> str:
    text = ",".join(map("=".join, labels)).replace(SERVICE_ACCOUNT_LABEL, "serviceAccount")
    return f"{{{text}}}"


def in_words(member: Member | str, one: bool = False) -> str:
    """Describe a stand-in, or its name, for people: "Pods with app=web in unknown Namespaces".

    With ``one``, describe a single object: "a Pod with app=web in an unknown Namespace". The names of
    other members are returned unchanged.
    """
    if not (found := _STAND_IN.fullmatch(str(member))):
        return str(member)
    kind, namespace, labels = found.groups("")
    if (kind != NODE.lower() and not namespace) or (isinstance(member, Member) and member.kind == POD):
        kind, namespace = "", namespace or kind  # the Namespace is named like a kind
    noun = {NODE.lower(): NODE, ENTITY.lower(): ENTITY}.get(kind, POD)
    remote, named = kind == REMOTE_POD.lower(), not namespace.startswith("{")
    text = noun if one else "ExternalEntities" if noun == ENTITY else f"{noun}s"
    if named and not labels and not remote:
        text = f"{'another' if one else 'other'} {text}"
    elif one:
        text = f"{'an' if noun == ENTITY else 'a'} {text}"
    text += _with_labels(labels)
    if namespace:
        unknown = ("an unknown Namespace" if one else "unknown Namespaces") + _with_labels(namespace[1:-1])
        text += f" {'in' if labels else 'of'} {f'Namespace {namespace}' if named else unknown}"
    return text + (" in another cluster" if one else " in other clusters") * remote


def _with_labels(labels: str) -> str:
    """Write labels as in a selector, where a key without a value means that the label exists."""
    return labels and " with " + ",".join(each.removesuffix(f"={ANY_VALUE}") for each in labels.split(","))


OTHER_ADDRESSES: Final = Member(ADDRESSES)
OTHER_NAMESPACE: Final = braced(())
OTHER_PODS: Final = Member(POD, OTHER_NAMESPACE)  # without labels, in a Namespace that is not known
