"""Compute one LocalChangeReview. `run` is called in a subprocess with limited memory and processor time."""

from __future__ import annotations

from typing import Any, Final, Literal, NamedTuple

import msgspec

from apis.antrea import codec as antrea
from apis.kubernetes import codec as kubernetes
from apis.kubernetes.codec import Codec
from client import resources
from client.resources import Resource
from computation.admission.manifests import Admission
from computation.reachability.snapshot import key_of
from computation.whatif import local, validation
from computation.whatif.findings import NOTE, Finding
from computation.whatif.report import Report
from runtime import manifestfiles, yamltext
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

MAX_OBJECTS: Final = 2000
MAX_CHANGES_BYTES: Final = 512 << 10
MAX_FINDINGS: Final = 1000


class Input(NamedTuple):
    resource: Resource
    codec: Codec[Any]
    namespaced: bool
    gate: str = ""


INPUTS: Final = (
    Input(resources.NAMESPACES, kubernetes.NAMESPACES, False),
    Input(resources.PODS, kubernetes.PODS, True),
    Input(resources.SERVICES, kubernetes.SERVICES, True),
    Input(resources.NETWORK_POLICIES, kubernetes.NETWORK_POLICIES, True),
    Input(resources.POLICIES, antrea.POLICIES, True, "AntreaPolicy"),
    Input(resources.GROUPS, antrea.GROUPS, True, "AntreaPolicy"),
    Input(resources.TIERS, antrea.TIERS, False, "AntreaPolicy"),
    Input(resources.CLUSTER_GROUPS, antrea.CLUSTER_GROUPS, False, "AntreaPolicy"),
    Input(resources.CLUSTER_POLICIES, antrea.CLUSTER_POLICIES, False, "AntreaPolicy"),
    Input(resources.CLUSTER_NETWORK_POLICIES, kubernetes.CLUSTER_POLICIES, False, "ClusterNetworkPolicy"),
    Input(resources.ADMIN_NETWORK_POLICIES, kubernetes.ADMIN_POLICIES, False, "AdminNetworkPolicy"),
    Input(
        resources.BASELINE_ADMIN_NETWORK_POLICIES,
        kubernetes.BASELINE_ADMIN_POLICIES,
        False,
        "AdminNetworkPolicy",
    ),
)


class Reference(msgspec.Struct, rename="camel", forbid_unknown_fields=True):
    api_version: str
    kind: str
    name: str


class Spec(msgspec.Struct, forbid_unknown_fields=True):
    manifests: str = ""
    delete: tuple[Reference, ...] = ()


class Request(msgspec.Struct):
    spec: Spec
    kind: Literal["LocalChangeReview"] = "LocalChangeReview"


def run(namespace: str, body: bytes, lists: bytes) -> bytes:
    """Compute a LocalChangeReview and return its status as JSON. Raises ValueError.

    ``lists`` maps resource names to the stored objects.
    """
    listed = msgspec.json.decode(lists, type=dict[str, msgspec.Raw])
    inputs = [each for each in INPUTS if each.resource.full_name in listed]
    stored = [
        value for each in inputs for value in each.codec.page(bytes(listed[each.resource.full_name]))[1]
    ]
    codecs = {
        (each.resource.api_version, each.codec.kind.removeprefix("Antrea ")): each.codec
        for each in inputs
        if each.namespaced
    }
    try:
        spec = msgspec.convert(yamltext.load(body), Request).spec
        documents = manifestfiles.parse(spec.manifests, "spec.manifests")
    except (UserFileError, yamltext.YAMLError, msgspec.ValidationError) as error:
        raise ValueError(f"the LocalChangeReview is invalid: {error}") from None
    if len(documents) + len(spec.delete) > MAX_OBJECTS:
        raise ValueError(f"the change has more than {MAX_OBJECTS:,} objects: split it")
    drafts = [_decode(each, namespace, codecs) for each in documents]
    admission = Admission(drafts)
    for document, draft in zip(documents, drafts, strict=True):
        if document["apiVersion"] != "v1" and (
            problem := next(validation.policy_problems(document, draft), None)
        ):
            raise ValueError(f"{document['kind']} {draft.metadata.name} {problem}")
        if rejected := admission.problem(document, draft):
            raise ValueError(f"{document['kind']} {draft.metadata.name} {rejected.message}: correct it")
    deleted = [
        _decode(
            {"apiVersion": each.api_version, "kind": each.kind, "metadata": {"name": each.name}},
            namespace,
            codecs,
        )
        for each in spec.delete
    ]
    return msgspec.json.encode(_truncated(local.review(namespace, stored, drafts, map(key_of, deleted))))


def _decode(document: Document, namespace: str, codecs: dict[tuple[str, str], Codec[Any]]) -> Any:
    metadata = {"name": "", "namespace": namespace, **(document.get("metadata") or {})}
    document = {**document, "metadata": metadata}
    subject = f"{document['kind']} {metadata['name']}"
    codec = codecs.get((str(document["apiVersion"]), str(document["kind"])))
    if codec is None:
        kinds = ", ".join(f"{kind} of {version}" for version, kind in codecs)
        raise ValueError(f"{subject} cannot be reviewed in a Namespace: the kinds are {kinds}")
    if metadata["namespace"] != namespace:
        raise ValueError(f"{subject} is outside Namespace {namespace}: review it in its own Namespace")
    if problem := next(validation.manifest_problems(document), None):
        raise ValueError(f"{subject} {problem}")
    try:
        return codec.object(msgspec.json.encode(document))
    except msgspec.ValidationError as error:
        raise ValueError(f"{subject}: {error}: correct it") from None


def _truncated(report: Report) -> Report:
    """Truncate a long report and note how much was omitted, so that encoding it cannot block the
    controller.
    """
    changes, size = [], 0
    for change in report.changes:
        if size < MAX_CHANGES_BYTES:
            changes.append(change)
            size += len(msgspec.json.encode(change))
    findings = sorted(report.findings, key=lambda each: each.type == NOTE)[:MAX_FINDINGS]
    if omitted := len(report.changes) - len(changes) + len(report.findings) - len(findings):
        findings.append(
            Finding(NOTE, "", "", f"{omitted} more changes or notes are omitted: split the change")
        )
    return Report(changes, report.pods, findings)
