"""From ``SRC DST:PORT`` to a ConnectionReview, and the controller's answer. Both raise CommandError."""

from __future__ import annotations

from antctl.explain import destination
from antctl.explain.ends import Document, End, Finder
from antctl.output import decode
from antctl.session import Session

API_VERSION = "reachability.antrea.io/v1alpha1"
PATH = f"/apis/{API_VERSION}/connectionreviews"


def read(session: Session, sender: str, receiver: str) -> tuple[End, End, Document]:
    """Who is meant by the two words, and the review's spec."""
    wanted = destination.parse(receiver)
    finder = Finder(session)
    source = finder.find(sender)
    target = finder.find(wanted.name, wanted.port, wanted.protocol)
    spec: Document = {"source": source.review, "destination": target.review, "protocol": wanted.protocol}
    if target.port is not None:
        spec["port"] = target.port
    if target.service is not None:
        spec["service"] = target.service
    return source, target, spec


def ask(session: Session, spec: Document) -> Document:
    body = {"apiVersion": API_VERSION, "kind": "ConnectionReview", "spec": spec}
    return decode(session.resource(PATH, body=body))
