"""Complete a ConnectionReview whose paths lead to other clusters, with reviews in those clusters."""

from __future__ import annotations

import copy
from urllib.parse import quote

from antctl.api.lookup import fetch
from antctl.api.session import Session
from antctl.connections import peerclusters, question
from antctl.connections.ends import Document
from antctl.errors import CommandError
from antctl.output.names import end_text
from apis.multicluster.identities import normalized_label

_ORDER = ("Denied", "Unknown", "Allowed")
_MAX_LISTED = 10  # paths of each verdict that the controller lists


def complete(members: peerclusters.Members, spec: Document, status: Document) -> None:
    """Merge the other clusters' ingress verdicts into ``status``. A failure becomes a warning there."""
    paths = [*status.get("paths", ()), *status.get("staged", {}).get("paths", ())]
    targets = dict.fromkeys(_target(path) for path in paths if "cluster" in path)
    reviews: dict[tuple[str, str, int], Document] = {}
    failures: dict[str, str] = {}
    source: Document = {}
    for cluster, ip, port in targets:
        if cluster in failures:
            continue
        try:
            source = source or _source(members.local, spec["source"])
            remote = {"source": source, "destination": {"ip": ip}, "protocol": spec["protocol"], "port": port}
            reviews[cluster, ip, port] = question.ask(members.session(cluster), remote)["status"]
        except CommandError as error:
            failures[cluster] = str(error)
    if any("staged" in review for review in reviews.values()):
        status.setdefault("staged", copy.deepcopy(status))
    if reviews:
        _merge(status, reviews)
        if "staged" in status:
            _merge(status["staged"], {key: each.get("staged", each) for key, each in reviews.items()})
    if failures:
        status.setdefault("warnings", []).extend(dict.fromkeys(failures.values()))


def _target(path: Document) -> tuple[str, str, int]:
    return path["cluster"], path["destination"]["ip"], path.get("port", 0)


def _source(session: Session, end: Document) -> Document:
    """Describe a local Pod as other clusters see it."""
    if "pod" not in end:
        raise CommandError(f"other clusters were not queried about {end_text(end)}: name a Pod")
    pod, name = peerclusters.read_pod(session, end["pod"]), end["pod"]["namespace"]
    namespace = fetch(session, f"/api/v1/namespaces/{quote(name, safe='')}", f"cannot read Namespace {name}")
    label = normalized_label(namespace["metadata"].get("labels") or {}, pod["metadata"].get("labels") or {})
    cluster = peerclusters.member_id(session)
    return {"ip": peerclusters.ipv4_of(pod), "cluster": cluster, "labelIdentity": label}


def _merge(status: Document, reviews: dict[tuple[str, str, int], Document]) -> None:
    paths = status.get("paths", [])
    resolved = [
        (path, reviews[_target(path)]) for path in paths if "cluster" in path and _target(path) in reviews
    ]
    if not resolved:
        return
    unknown = sum(path["verdict"] == "Unknown" for path in paths)
    for path, review in resolved:
        path.update(verdict=review["verdict"], reason=review["ingress"]["reason"])
    described = paths[0]
    paths.sort(key=lambda path: _ORDER.index(path["verdict"]))
    if paths[0] is not described:
        status["ingress"] = {key: paths[0][key] for key in ("verdict", "reason")}
    for path, review in resolved:
        if path is paths[0]:
            status["ingress"] = review["ingress"] | {"cluster": path["cluster"]}
    status.pop("reason", None)
    if len({path["verdict"] for path in paths}) > 1:
        status["reason"] = "it depends on the endpoint that load balancing chooses"
    elif unknown >= _MAX_LISTED and status["pathCount"] > len(paths):
        status["reason"] = f"only {unknown} endpoints in other clusters were checked"
    status["verdict"] = "Unknown" if "reason" in status else paths[0]["verdict"]
