"""Apply manifests without kubectl, for `antrea-lab up -f`, `antrea-lab apply` and tests.

Uses server-side apply: fields dropped from a manifest are removed, and other managers' fields are kept.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from client.errors import ApiError
from client.rest import RestClient
from lab import manifestfiles
from lab.errors import LabError
from lab.manifestfiles import Document, parse

__all__ = ["Applier", "Document", "Outcome", "apply_all", "parse", "read"]

APPLY_PATCH = "application/apply-patch+yaml"  # JSON is YAML
_STRICT = {"fieldValidation": "Strict"}
_AS_THE_LAB = {"fieldManager": "antrea-lab", "force": "true", **_STRICT}


@dataclass(frozen=True, slots=True)
class Outcome:
    kind: str
    namespace: str
    name: str
    what: str  # created, configured, deleted

    def __str__(self) -> str:
        return f"{self.kind.lower()}/{self.name} {self.what}" + (
            f" ({self.namespace})" if self.namespace else ""
        )


def read(paths: Iterable[Path]) -> list[Document]:
    """Read the Kubernetes objects from manifest files and directories, in order. Raises LabError."""
    return [document for _, document in manifestfiles.read(paths)]


class Applier:
    """Applies and deletes objects, caching each kind's path from API discovery."""

    def __init__(self, client: RestClient, namespace: str = "default") -> None:
        self._client = client
        self._namespace = namespace  # for objects that name none
        self._kinds: dict[tuple[str, str], tuple[str, bool]] = {}

    async def path(self, document: Document) -> tuple[str, str]:
        """Return the object's (collection path, namespace). Raises LabError for an unknown kind."""
        version, kind = str(document["apiVersion"]), str(document["kind"])
        if (version, kind) not in self._kinds:
            base = f"/apis/{version}" if "/" in version else f"/api/{version}"
            try:
                resources = (await self._client.request("GET", base)).json().get("resources", [])
            except ApiError as error:
                if error.status != 404:
                    raise
                resources = []
            for resource in resources:
                if "/" not in resource["name"]:
                    self._kinds[(version, resource["kind"])] = (
                        f"{base}\0{resource['name']}",
                        resource["namespaced"],
                    )
        if (version, kind) not in self._kinds:
            from lab.api import workloads  # imported lazily because it loads the API server

            workload = version.partition("/")[0] in workloads.GROUPS
            like = [
                known for group, known in self._kinds if group == version and known.lower() == kind.lower()
            ]
            why = "is its CustomResourceDefinition applied?"
            if workload:
                why = workloads.INSTEAD
            elif like:
                why = f"write {like[0]}"
            raise LabError(f"the API does not know {kind} of {version}; {why}")
        joined, namespaced = self._kinds[(version, kind)]
        base, _, plural = joined.partition("\0")
        if not namespaced:
            return f"{base}/{plural}", ""
        namespace = (document.get("metadata") or {}).get("namespace") or self._namespace
        return f"{base}/namespaces/{namespace}/{plural}", namespace

    async def apply(self, document: Document) -> Outcome:
        """Create or merge one object. Raises ApiError if the API refuses it."""
        path, namespace = await self.path(document)
        metadata = document.get("metadata") or {}
        name = metadata.get("name", "")
        if not isinstance(name, str):
            raise LabError(f"the name {name!r} of a {document['kind']} is not a string: put it in quotes")
        if not name and not metadata.get("generateName"):
            raise LabError(f"a {document['kind']} without metadata.name cannot be applied")
        if not name:
            created = await self._client.request("POST", path, body=document, query=_STRICT)
            return Outcome(str(document["kind"]), namespace, created.json()["metadata"]["name"], "created")
        answer = await self._client.request(
            "PATCH", f"{path}/{name}", body=document, content_type=APPLY_PATCH, query=_AS_THE_LAB
        )
        what = "created" if answer.status == 201 else "configured"
        return Outcome(str(document["kind"]), namespace, name, what)

    async def delete(self, document: Document) -> Outcome | None:
        """Delete one object; None if it was not there."""
        path, namespace = await self.path(document)
        name = (document.get("metadata") or {}).get("name", "")
        try:
            await self._client.delete(f"{path}/{name}")
        except ApiError as error:
            if error.status != 404:
                raise
            return None
        return Outcome(str(document["kind"]), namespace, name, "deleted")


async def apply_all(
    client: RestClient, documents: Iterable[Document], namespace: str = "default"
) -> list[Outcome]:
    applier = Applier(client, namespace)
    return [await applier.apply(document) for document in documents]
