"""The parts of the input that were not understood. What-if, verify, lint and explain share this one list."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Collection, Iterable, Sequence
from enum import Enum
from hashlib import sha256
from typing import Any, Final, NamedTuple

from antctl.errors import CommandError
from antctl.output.text import inline
from antctl.repository.sources import place, redacted
from computation.reachability.members import ADDRESSES, Member
from runtime.manifestfiles import Document
from runtime.text import abbreviate

MAX_LISTED: Final = 10  # unknowns with the same remedy; invalid input is always listed in full
SUBJECT: Final = "KIND/NAMESPACE/NAME"  # stands for it in a remedy
VARIABLE: Final = re.compile(r"\$\{(\w+)")
_IMAGE_FIELD: Final = re.compile(r"tag|digest|(image|.*Image)(s|Name|Tag|Digest)?")
_WITHOUT_IMAGES: Final = re.compile(
    r".*(labels|selector)|ref", re.IGNORECASE
)  # the tag of a ref is a version
_NO_IMAGE: Final = re.compile(r"(network.?polic\w*|labels|ports?)':", re.IGNORECASE)  # a component so named
_QUANTITIES: Final = frozenset({"limits", "requests"})


Pods = frozenset[tuple[str, str]] | None  # None if not even a stand-in is affected


class Hides(Enum):
    """What an unknown may add to a cluster."""

    NOTHING = "nothing"
    CHANGES = "only the difference between two checkouts"
    PODS = "Pods"
    ANYTHING = "anything"


class Unknown(NamedTuple):
    """Something that antctl could not read, render or look up.

    ``subject`` is a relative path or KIND/NAMESPACE/NAME. It is the same in every checkout of a repository,
    and ``--exclude`` matches it. ``text`` starts with the file and line, and says what is not known.
    ``remedy`` is the same for all unknowns of a kind, so that they are listed together; it is empty if
    ``text`` ends with one. Input that is ``invalid`` is a mistake.

    Its content is the same in two checkouts if the objects in ``inputs`` and the ``digest`` of its files are.
    """

    subject: str
    text: str
    remedy: str = ""
    hides: Hides = Hides.ANYTHING
    namespace: str = ""  # the only one in which it can hide something
    inputs: tuple[Document, ...] = ()
    digest: str = ""
    invalid: bool = False
    source: str = ""  # if set, its file and line precede ``text``; finding them may take a build
    pods: tuple[Pods, Pods] | None = None  # the only known sources and destinations that it can affect
    peer_namespace: str = ""  # the only one in which the other end of an affected connection can be

    @property
    def located(self) -> str:
        return f"{place(self.source)}: {self.text}" if self.source else self.text

    @property
    def sentence(self) -> str:
        remedy = self.remedy.replace(SUBJECT, shlex.quote(self.subject))
        return ": ".join(filter(None, (self.located, remedy)))

    @property
    def hides_objects(self) -> bool:
        return self.hides in (Hides.PODS, Hides.ANYTHING)

    def concerns(self, sources: Collection[Member], destinations: Collection[Member]) -> bool:
        """Return whether hidden policies could decide a connection between the members."""

        def is_affected(member: Member, side: int) -> bool:
            if self.pods is not None and (member.is_known_pod or self.pods[side] is None):
                return member[1:3] in (self.pods[side] or ())
            return _may_be_in(member, self.namespace) and (self.pods is None or member.kind != ADDRESSES)

        return self.hides is Hides.ANYTHING and any(
            any(is_affected(each, side) for each in own)
            and any(_may_be_in(each, self.peer_namespace) for each in peers)
            for side, (own, peers) in enumerate(((sources, destinations), (destinations, sources)))
        )

    @property
    def version(self) -> tuple[str, str]:
        """A value that changes when the hidden Pods or policies may."""
        return self.subject, fingerprint([self.digest, *map(essence, self.inputs)])


class InputError(CommandError):
    """One object is invalid. The others can still be read."""


def invalid(document: Document, error: object, source: str = "") -> Unknown:
    """Return the unknown for an object with an error, without the values of the source's Secrets."""
    names = sorted(set(VARIABLE.findall(repr(essence(document)) + subject_of(document))))
    hint = f"; to give a value to {abbreviate(names)}, use --var NAME=VALUE" if names else ""
    return Unknown(
        subject_of(document), redacted(source, str(error)) + hint, inputs=(document,), invalid=True
    )


def _may_be_in(member: Member, namespace: str) -> bool:
    return namespace in ("", member.namespace) or member.namespace.startswith("{")


def subject_of(document: Document) -> str:
    """Return KIND/NAMESPACE/NAME, or KIND/NAME for an object without a Namespace."""
    metadata = document["metadata"] if isinstance(document.get("metadata"), dict) else {}
    return "/".join(
        str(each) for each in (document["kind"], *map(metadata.get, ("namespace", "name"))) if each
    )


def fingerprint(value: object) -> str:
    return sha256(json.dumps(_sorted(value), default=repr).encode()).hexdigest()


def _sorted(value: Any) -> Any:
    if isinstance(value, dict):
        return dict(sorted((str(name), _sorted(each)) for name, each in value.items()))
    return list(map(_sorted, value)) if isinstance(value, list) else value


def essence(document: Document) -> Document:
    """Return an object without the fields that are taken to change no Pod's labels or ports, and no policy.

    These are its status, others' annotations, container images, and requests and limits of resources.
    """
    metadata = document.get("metadata") or {}
    annotations = metadata.get("annotations")
    ours = annotations.items() if isinstance(annotations, dict) else ()
    body = {name: each for name, each in document.items() if name not in ("apiVersion", "metadata", "status")}
    return {
        "labels": metadata.get("labels") or {},
        "annotations": {name: text for name, text in ours if "antrea.io/" in str(name)},
        **_without_images(body),
    }


def _without_images(value: Any) -> Any:
    if isinstance(value, list):
        return list(map(_without_images, value))
    if not isinstance(value, dict):
        return value
    return {
        name: each if _WITHOUT_IMAGES.fullmatch(str(name)) else _without_images(each)
        for name, each in value.items()
        if not _is_image_or_size(name, each)
    }


def _is_image_or_size(name: object, value: Any) -> bool:
    if name == "resources":
        return isinstance(value, dict) and value.keys() <= _QUANTITIES
    return bool(_IMAGE_FIELD.fullmatch(str(name))) and not _NO_IMAGE.search(repr(value))


def listing(unknowns: Iterable[Unknown]) -> str:
    """Return one line for each unknown, followed by the remedy that it shares with others."""
    groups: dict[str, dict[tuple[str, str], Unknown]] = {}
    for each in unknowns:
        groups.setdefault(each.remedy, {})[each.subject, each.text] = each
    lines: list[str] = []
    for remedy in sorted(groups, key=bool):
        group = list(groups[remedy].values())
        if not remedy or len(group) == 1:
            lines += (each.sentence for each in group)
        else:
            more = f"and {len(group) - MAX_LISTED} more. " if len(group) > MAX_LISTED else ""
            advice = remedy.replace(SUBJECT, f"PATTERN, such as {shlex.quote(group[0].subject)}")
            lines += [*(each.located for each in group[:MAX_LISTED]), f"  {more}For each of these, {advice}"]
    return "\n".join(map(inline, lines))


def document(unknowns: Sequence[Unknown]) -> Document:
    """Return the key that lists all unknowns in JSON and YAML output, if there are any."""
    listed = [{"subject": each.subject, "message": each.sentence} for each in unknowns]
    return {"unknowns": listed} if listed else {}


def notice(unknowns: Iterable[Unknown]) -> str:
    return f"the answer depends on input that is not understood:\n{listing(unknowns)}"


def refuse_invalid(unknowns: Sequence[Unknown]) -> None:
    """Raise CommandError with all input errors, if there is one."""
    if errors := [each for each in unknowns if each.invalid]:
        raise CommandError(listing(errors))
