"""Build a ConnectionReview from ``SRC DST:PORT`` and submit it. Both steps raise CommandError."""

from __future__ import annotations

from urllib.parse import quote

from antctl.api.session import Session, refusal
from antctl.api.transport import TransportError
from antctl.connections import destination
from antctl.connections.ends import Document, End, Finder, UnresolvedService
from antctl.errors import CommandError
from antctl.output import decode

API_VERSION = "reachability.antrea.io/v1alpha1"
PATH = f"/apis/{API_VERSION}/connectionreviews"
LOCAL_PATH = f"/apis/{API_VERSION}/namespaces/{{}}/localconnectionreviews"
LOCAL_KIND = "LocalConnectionReview"


def read(
    session: Session, sender: str, receiver: str, namespace: str = "default"
) -> tuple[End, End, Document]:
    """Return the source, the destination and the review's spec. Names default to ``namespace``."""
    wanted = destination.parse(receiver)
    finder = Finder(session, namespace)
    source = finder.find(sender)
    if not source.review:
        raise CommandError(f"you may not read {sender}: name a Pod or an address as the source")
    try:
        target = finder.find(wanted.name, wanted.port, wanted.protocol)
    except UnresolvedService as error:
        target = error.end
    spec: Document = {"source": source.review, "destination": target.review, "protocol": wanted.protocol}
    optional = {"port": target.port, "service": target.service, "frontend": target.frontend}
    return source, target, spec | {key: value for key, value in optional.items() if value is not None}


def ask(session: Session, spec: Document, namespace: str = "") -> Document:
    """Create a ConnectionReview. If that is forbidden, create a LocalConnectionReview in ``namespace`` or in
    the Namespace of the source or the destination."""
    named = (spec["source"].get("pod"), spec.get("service"), spec.get("destination", {}).get("pod"))
    namespaces = dict.fromkeys([namespace, *(each.get("namespace") for each in named if each)])
    local = [(LOCAL_KIND, LOCAL_PATH.format(quote(each, safe=""))) for each in namespaces if each]
    query = {"timeout": session.timeout_text} if session.timeout else {}
    errors = []
    for kind, path in [("ConnectionReview", PATH), *local]:
        body = {"apiVersion": API_VERSION, "kind": kind, "spec": spec}
        try:
            response = session.request(path, query, method="POST", body=body)
        except TransportError as error:
            raise CommandError(f"unknown error: {error}") from error
        if response.status < 400:
            review: Document = decode(response.body)
            return review
        errors.append(refusal(path, response))
        if response.status != 403:
            raise CommandError(f"request to server failed: {errors[-1]}")
    raise CommandError(f"request to server failed: {errors[1 if local else 0]}")
