"""What-if for a user who may read only one Namespace: the controller compares, in a LocalChangeReview."""

from __future__ import annotations

import time
from typing import Final

import msgspec

from antctl.api.session import Session, refusal
from antctl.errors import CommandError
from antctl.output import decode
from antctl.repository import cluster
from antctl.repository.kinds import KINDS, NAMESPACES, PODS
from antctl.repository.state import NAME_LABEL, Document, Key, State
from apis.kubernetes.core import Namespace
from client.resources import LOCAL_CHANGE_REVIEWS
from computation.whatif.report import Report

BUSY_RETRIES: Final = 30  # one per second


class Unavailable(CommandError):
    """The user may not create the review, or the controller does not serve it."""


def of_namespace(session: Session, namespace: str) -> State:
    """Read the objects of one Namespace that the user may list. Raises CommandError."""
    state = State({})
    state.session = session
    for kind in (each for each in KINDS if each.namespaced):
        try:
            for value in cluster.list_objects(session, kind, state.notes, namespace):
                state.objects[kind, namespace, value.metadata.name] = value
        except cluster.Forbidden as error:
            if kind is PODS:
                raise CommandError(
                    f"{error}; use -n with a Namespace in which you have the role view"
                ) from None
    answer = session.request(NAMESPACES.resource.path(namespace))
    if answer.status == 200:
        state.objects[NAMESPACES, "", namespace] = NAMESPACES.codec.object(answer.body)
    return state


def review(session: Session, namespace: str, now: State, then: State) -> Report:
    """Send the difference between two states to the controller. Raises CommandError."""
    drafts, deleted = [], []
    for key in now.objects | then.objects:
        old, new = now.objects.get(key), then.objects.get(key)
        if old == new:
            continue
        if key[0] is NAMESPACES and old and new and _labels(old) == _labels(new):
            continue
        if key[1] != namespace:
            raise CommandError(
                f"{then.sources.get(key, 'the change')}: {key[0].name} {key[2]} is outside Namespace "
                f"{namespace}: without cluster-wide read access, preview one Namespace's objects at a time"
            )
        if new is None:
            deleted.append(_header(key) | {"name": key[2]})
        else:
            drafts.append(_header(key) | msgspec.to_builtins(new))
    then.validate()
    body = {
        "apiVersion": LOCAL_CHANGE_REVIEWS.api_version,
        "kind": "LocalChangeReview",
        "spec": {"manifests": msgspec.json.Encoder().encode_lines(drafts).decode(), "delete": deleted},
    }
    path = LOCAL_CHANGE_REVIEWS.path(namespace=namespace)
    for _ in range(BUSY_RETRIES):
        answer = session.request(path, method="POST", body=body)
        if answer.status != 429:
            break
        time.sleep(1)
    if answer.status in (403, 404):
        raise Unavailable(
            f"{refusal(path, answer)}; what-if needs cluster-wide read access, or the role view in Namespace "
            f"{namespace} and a controller that serves localchangereviews"
        )
    if answer.status >= 400:
        files = ", ".join(sorted(set(then.sources.values()))[:3]) or "the change"
        remedy = ": split the change" if answer.status == 413 else ""
        raise CommandError(f"{files} cannot be reviewed: {refusal(path, answer)}{remedy}")
    then.notes.append(
        f"only Namespace {namespace} was read: peers outside it are compared by rule, not by Pod"
    )
    return msgspec.convert(decode(answer.body)["status"], Report)


def _header(key: Key) -> Document:
    return {"apiVersion": key[0].resource.api_version, "kind": key[0].name}


def _labels(namespace: Namespace) -> dict[str, str]:
    return {**(namespace.metadata.labels or {}), NAME_LABEL: namespace.metadata.name}
