"""The parts of the input that were not understood. What-if, verify, lint and explain share this one list."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from enum import Enum
from hashlib import sha256
from typing import Any, Final, NamedTuple

from antctl.errors import CommandError
from antctl.output.text import inline
from runtime.manifestfiles import Document

MAX_LISTED: Final = 10  # unknowns with the same remedy; invalid input is always listed in full
_IMAGE_FIELD: Final = re.compile(r"tag|digest|(image|.*Image)(s|Name|Tag|Digest)?")
_QUANTITIES: Final = frozenset({"limits", "requests"})


class Hides(Enum):
    """What an unknown may add to a cluster."""

    NOTHING = "nothing"
    PODS = "Pods"
    ANYTHING = "anything"


class Unknown(NamedTuple):
    """Something that antctl could not read, render or look up.

    ``subject`` is a relative path or KIND/NAMESPACE/NAME. It is the same in every checkout of a repository,
    and ``--exclude`` matches it. ``text`` starts with the file and line, and says what is not known.
    ``remedy`` is the same for all unknowns of a kind, so that they are listed together; it is empty if
    ``text`` ends with one. A cluster would reject input that is ``invalid``.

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

    @property
    def version(self) -> tuple[str, str]:
        """A value that changes when the hidden Pods or policies may."""
        return self.subject, fingerprint([self.digest, *map(essence, self.inputs)])


def subject_of(document: Document) -> str:
    """Return KIND/NAMESPACE/NAME, or KIND/NAME for an object without a Namespace."""
    metadata = document.get("metadata") or {}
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

    These are its status and annotations, container images, and requests and limits of resources.
    """
    labels = (document.get("metadata") or {}).get("labels")
    body = {name: each for name, each in document.items() if name not in ("apiVersion", "metadata", "status")}
    return {"labels": labels or {}, **_without_images(body)}


def _without_images(value: Any) -> Any:
    if isinstance(value, list):
        return list(map(_without_images, value))
    if not isinstance(value, dict):
        return value
    return {name: _without_images(each) for name, each in value.items() if not _is_image_or_size(name, each)}


def _is_image_or_size(name: object, value: Any) -> bool:
    if name == "resources":
        return isinstance(value, dict) and value.keys() <= _QUANTITIES
    return bool(_IMAGE_FIELD.fullmatch(str(name)))


def listing(unknowns: Iterable[Unknown]) -> str:
    """Return one line for each unknown, followed by the remedy that it shares with others."""
    groups: dict[str, dict[str, None]] = {}
    for each in unknowns:
        groups.setdefault(each.remedy, {})[inline(each.text)] = None
    lines: list[str] = []
    for remedy, (*texts,) in sorted(groups.items(), key=lambda group: bool(group[0])):
        if not remedy:
            lines += texts
        elif len(texts) == 1:
            lines.append(f"{texts[0]}: {remedy}")
        else:
            more = f"and {len(texts) - MAX_LISTED} more. " if len(texts) > MAX_LISTED else ""
            lines += [*texts[:MAX_LISTED], f"  {more}For each of these, {remedy}"]
    return "\n".join(lines)


def refuse_invalid(unknowns: Sequence[Unknown]) -> None:
    """Raise CommandError with all input errors, if there is one."""
    if invalid := [each for each in unknowns if each.invalid]:
        raise CommandError(listing(invalid))
