"""What Flux's and Argo CD's objects share: the objects that they refer to, and sources that are not here."""

from __future__ import annotations

import base64
import json
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from antctl.repository import digests, files
from antctl.repository.checkout import DEFAULT_BRANCHES, Checkout
from antctl.repository.outputs import Output, items, mapping
from antctl.repository.sources import Source
from antctl.repository.unknowns import SUBJECT, Unknown, essence, fingerprint, subject_of
from antctl.repository.variables import Variables
from runtime import userfiles
from runtime.manifestfiles import Document
from runtime.userfiles import UserFileError

Reference = tuple[str, str, str]  # kind, Namespace, name

_VALUE_KINDS: Final = ("ConfigMap", "Secret")
_REFERRED: Final = re.compile(
    r"ConfigMap|\w*Secret|(Git|Helm|OCI)Repository|Bucket|HelmChart|ArtifactGenerator|ResourceSetInputProvider"
)
_CLUSTER_SCOPED: Final = re.compile(
    r"Namespace|Node|Tier|(Cluster|Global|Admin|BaselineAdmin).+|.*Clusterwide.*"
)
# Fields of a spec that decide when and how objects are applied, but not which.
_OPERATIONAL: Final = re.compile(
    "interval|retryInterval|timeout|dependsOn|wait|prune|force|suspend|healthChecks|healthCheckExprs|install|"
    "upgrade|rollback|uninstall|test|driftDetection|maxHistory|deletionPolicy|syncPolicy|ignoreDifferences|"
    "revisionHistoryLimit|info|project|secretRef|verify|decryption"
)
_GENERATED_SUFFIX: Final = re.compile(r"-[245-9bcdfghkmt]{10}$")


def reference(document: Document) -> Reference:
    metadata = mapping(document, "metadata")
    return str(document["kind"]), str(metadata.get("namespace") or ""), str(metadata.get("name") or "")


def lacks_namespace(document: Document) -> bool:
    return not (reference(document)[1] or _CLUSTER_SCOPED.fullmatch(str(document["kind"])))


class Catalog:
    """The sources, ConfigMaps and Secrets among some objects."""

    def __init__(self, documents: Iterable[Document]) -> None:
        self.by_kind: defaultdict[str, list[Document]] = defaultdict(list)
        self._by_name: dict[tuple[str, str], list[Document]] = {}
        for each in documents:
            kind, _, name = reference(each)
            if _REFERRED.fullmatch(kind):
                self.by_kind[kind].append(each)
                if kind.endswith("Secret"):  # a SealedSecret or ExternalSecret creates one
                    kind, name = "Secret", str(mapping(each, "spec", "target").get("name") or name)
                self._by_name.setdefault((kind, "" if files.CIPHERTEXT in name else name), []).append(each)

    def matching(self, kind: str, namespace: str, name: str) -> list[Document]:
        """Return the different objects that a reference may mean. An empty part matches anything."""
        named = [*self._by_name.get((kind, name), ()), *self._by_name.get((kind, ""), ())]
        found: list[Document] = []
        for each in named if name else self.by_kind.get(kind, ()):
            if (not namespace or reference(each)[1] in ("", namespace)) and each not in found:
                found.append(each)
        return found


@dataclass
class Deployment:
    """One Flux or Argo CD object, and what it deploys."""

    checkout: Checkout
    source: Source
    document: Document
    deployed: Catalog  # the objects of its cluster
    present: Catalog  # those of the whole repository, which may be for other clusters
    cache: dict[str, Output]
    output: Output = field(default_factory=Output)
    variables: Variables = field(default_factory=lambda: Variables({}))
    variant: str = ""  # the cluster or branch, unless it is the usual one
    is_local: bool = False

    @property
    def spec(self) -> Document:
        return mapping(self.document, "spec")

    @property
    def namespace(self) -> str:
        return reference(self.document)[1]

    @property
    def name(self) -> str:
        return reference(self.document)[2]

    def target(self, written: Any, namespace: str | None = None) -> Reference:
        """Return what a field such as ``sourceRef`` refers to."""
        fields = mapping(written)
        default = self.namespace if namespace is None else namespace
        return str(fields.get("kind")), str(fields.get("namespace") or default), str(fields.get("name"))

    def find(self, target: Reference) -> Document | None:
        """Return an object, unless it is missing or ambiguous. Values count only if they are deployed."""
        found = self.deployed.matching(*target)
        if not found and target[0] not in _VALUE_KINDS:
            found = self.present.matching(*target)
        found = [each for each in found if reference(each)[::2] == target[::2]]
        return found[0] if len(found) == 1 else None

    def candidates(self, target: Reference) -> list[Document]:
        """Return the object, or else all that may be it."""
        found = self.find(target)
        return [found] if found else self.deployed.matching(*target) + self.present.matching(*target)

    def use_branch(self, branch: str) -> None:
        self.is_local = True
        if (branch := branch.removeprefix("refs/heads/")) not in DEFAULT_BRANCHES:
            self.checkout.notes.add(f"assumed that this checkout is the branch {branch}")
            self.variant += f"@{branch}"

    def build(self, function: Callable[..., Output], path: Path, *arguments: Any) -> Output:
        """Return the result of a function of the checkout, which is computed once for the same arguments."""
        if self.checkout.excludes(path):
            return Output()
        key = repr((function, path, arguments))
        if key not in self.cache:
            self.cache[key] = function(self.checkout, path, *arguments)
        return Output().add(self.cache[key])

    def add(self, output: Output, namespace: str = "", common: Document | None = None) -> None:
        """Deploy objects, with a default Namespace and the labels and annotations of ``common``."""
        for index, (source, each) in enumerate(output.manifests):
            metadata = dict(mapping(each, "metadata"))
            if namespace and lacks_namespace(each):
                metadata["namespace"] = namespace
            for name in ("labels", "annotations"):
                if more := mapping(common, name):
                    metadata[name] = mapping(metadata, name) | more
            output.manifests[index] = source, each | {"metadata": metadata}
        context = [namespace, common, dict(self.variables.values), self.variables.missing]
        output.unknowns = [
            each._replace(digest=fingerprint([each.digest, context])) for each in output.unknowns
        ]
        self.output.add(output)

    def give_up(
        self, reason: str, targets: Sequence[Reference] = (), *, local: object = None, invalid: bool = False
    ) -> None:
        """Report that the object's content is unknown.

        It depends on the objects ``targets``, and on those paths in ``local`` that exist in this repository.
        """
        subject = subject_of(self.document)
        found = [each for target in targets for each in self.candidates(target)]
        inputs = tuple(map(deciding, (self.document, *found)))
        paths = list(
            digests.deployed_paths(self.checkout, json.dumps(local, default=str, ensure_ascii=False))
        )
        deploys_root = {"path": "."} in items(local)
        if deploys_root and self.is_local:
            paths.append(self.checkout.root)
        # Without a digest, a cluster's copies of the inputs show whether anything changes.
        digest = digests.of_paths(self.checkout, paths) if paths else ""
        if deploys_root and not (self.is_local or self.checkout.is_identified):
            digest = str(self.checkout.root)  # it may be this repository, so it always counts as changed
            reason += " as far as one can tell without a Git remote"
        remedy = f"render it and name the output as a further path, then add --exclude {SUBJECT}"
        unknown = Unknown(
            subject, f"{subject} {reason}", remedy, inputs=inputs, digest=digest, source=self.source
        )
        if invalid:
            unknown = unknown._replace(
                remedy="correct the path, or leave the object out with --exclude",
                invalid=bool(self.source.deployer),  # an entry point may be an archived file
            )
        self.output.unknowns = [each for each in self.output.unknowns if each.subject != subject] + [unknown]


def data(document: Document) -> dict[str, str]:
    """Return the values of a ConfigMap or Secret. An encrypted value stays encrypted."""
    values = {str(name): as_text(each) for name, each in mapping(document, "data").items()}
    if document["kind"] == "Secret":
        for name, each in values.items():
            with suppress(ValueError):
                values[name] = base64.b64decode("".join(each.split()), validate=True).decode()
    return values | {str(name): as_text(each) for name, each in mapping(document, "stringData").items()}


def as_text(value: Any) -> str:
    return value if isinstance(value, str) else "" if value is None else json.dumps(value, default=str)


def parsed(value: Any) -> Any:
    """Return the mapping that a string holds as YAML, or else the value itself."""
    with suppress(UserFileError):
        if isinstance(value, str) and isinstance(content := userfiles.document(value, ""), dict):
            return content
    return value


def digest_of(documents: Iterable[Document]) -> str:
    return fingerprint(sorted({fingerprint(essence(deciding(each))) for each in documents}))


def deciding(document: Document) -> Document:
    """Return an object with only the fields that decide what is rendered."""
    kind, namespace, name = reference(document)
    metadata = {"name": name} | ({"namespace": namespace} if namespace else {})
    head = {"apiVersion": document["apiVersion"], "kind": kind, "metadata": metadata}
    if kind in _VALUE_KINDS:
        return head | {"data": {key: parsed(each) for key, each in data(document).items()}}
    spec = {
        key: each for key, each in mapping(document, "spec").items() if not _OPERATIONAL.fullmatch(str(key))
    }
    return head | {"spec": _comparable(spec)}


def _comparable(value: Any, key: str = "") -> Any:
    """Parse Helm values that are written as text, so that `essence` finds their images."""
    if key in ("values", "valuesContent", "valuesObject"):
        return parsed(value)
    if isinstance(value, dict):
        return {
            name: _comparable(each, name)
            for name, each in value.items()
            if name not in ("interval", "timeout")
        }
    if isinstance(value, list):
        is_image = re.compile(r"(.*\.)?(image(\..*)?|tag|digest)").fullmatch
        return [
            _comparable(each)
            for each in value
            if key != "parameters" or not is_image(str(mapping(each).get("name")))
        ]
    # The suffix of a generated ConfigMap changes with its content, which is compared separately.
    return _GENERATED_SUFFIX.sub("", value) if key == "name" and isinstance(value, str) else value
