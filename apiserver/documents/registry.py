"""Store a server's objects and apply all writes: from HTTP clients, controllers and manifests.

In-process writes are synchronous and therefore atomic. A client's write may wait between steps (see `writes`)
and is retried on conflict. Observers are notified after each change is published. They must queue their own
writes, so that changes stay in order.

Stored documents are immutable and have no kind, apiVersion or resourceVersion.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from apis.record import Change
from apiserver.documents.kind import Kind
from apiserver.documents.operation import Admission, Observer, Operation, Result, Reviewer
from apiserver.documents.record import Document
from apiserver.documents.writes import Creation, Deletion, Update
from apiserver.resources import Object
from apiserver.storage.objects import Stored
from apiserver.stores import Stores


def document_of(stored: Stored) -> Object:
    """Return the stored document, which must not be modified."""
    record = stored.record
    assert isinstance(record, Document)
    return record.document


class Registry:
    """The stored objects of all kinds.

    ``journal(resource, namespace, name, document or None, version)`` runs before each change; an exception
    aborts the change.
    """

    def __init__(self, stores: Stores) -> None:
        self.stores = stores
        self.kinds: dict[str, Kind] = {}  # by resource name; several versions of a custom resource share one
        self.journal: Callable[[str, str, str, Object | None, int], None] = lambda *_: None
        self._observers: list[Observer] = []
        self.admissions: list[Admission] = []
        self.reviewer: Reviewer | None = None  # admission webhooks

    # --- composition ---

    def add_kind(self, kind: Kind) -> None:
        self.kinds[kind.resource] = kind
        self.stores.add(kind.resource)

    def remove_kind(self, resource: str) -> None:
        self.kinds.pop(resource, None)
        self.stores.drop(resource)

    def observe(self, observer: Observer) -> None:
        self._observers.append(observer)

    def admit(self, admission: Admission) -> None:
        self.admissions.append(admission)

    def kind_of(self, api_version: str, kind: str) -> Kind | None:
        group = api_version.rpartition("/")[0]
        for candidate in self.kinds.values():
            if candidate.kind == kind and candidate.group == group:
                return candidate
        return None

    # --- reading ---

    def stored(self, resource: str, namespace: str, name: str) -> Stored | None:
        return self.stores.get(resource, (namespace, name))

    def get(self, resource: str, namespace: str, name: str) -> Object | None:
        """The stored document, not to be changed, or None."""
        stored = self.stores.get(resource, (namespace, name))
        return document_of(stored) if stored is not None else None

    def items(self, resource: str, namespace: str | None = None) -> Iterator[Object]:
        for (where, _), stored in self.stores.items(resource):
            if namespace is None or where == namespace:
                yield document_of(stored)

    def restore(self, resource: str, document: Object, version: int) -> None:
        """Load a saved object with its version. Observers see it as created."""
        kind = self.kinds[resource]
        self.stores.restore(resource, Document(document), version)
        for observer in self._observers:
            observer(kind, None, document)

    # --- writing ---

    def create(
        self, kind: Kind, obj: Object, operation: Operation | None = None, status: Object | None = None
    ) -> Result:
        """Create the decoded object, taking ownership of it. Raises StatusError.

        ``status`` sets an initial status, for manifests; clients write theirs in a second request.
        """
        return Creation(self, kind, obj, operation, status).run()

    def update(
        self,
        kind: Kind,
        namespace: str,
        name: str,
        change: Callable[[Object, int], Object],
        *,
        subresource: str = "",
        unconditional: bool = False,
        operation: Operation | None = None,
    ) -> Result:
        """Replaces an object by what ``change(current, version)`` returns (``current`` is a copy to modify).

        The result's metadata.resourceVersion, if any, must be the current version (Conflict otherwise).
        """
        operation = operation or Operation("update", namespace, name, None, None, subresource)
        return Update(self, kind, operation, change, unconditional).run()

    def delete(
        self,
        kind: Kind,
        namespace: str,
        name: str,
        options: Object | None = None,
        operation: Operation | None = None,
    ) -> tuple[Result, bool]:
        """Delete an object or mark it for deletion; the flag is True if it is gone. Raises StatusError."""
        operation = operation or Operation("delete", namespace, name, None, None)
        write = Deletion(self, kind, operation, options or {})
        return write.run(), write.gone

    def publish(self, kind: Kind, old: Object | None, new: Object | None) -> Result:
        document = new if new is not None else old
        assert document is not None
        metadata = document["metadata"]
        before = Document(old) if old is not None else None
        after = Document(new) if new is not None else None
        upcoming = self.stores.versions.upcoming
        self.journal(kind.resource, metadata.get("namespace", ""), metadata["name"], new, upcoming)
        version = self.stores.publish([Change(kind.resource, before, after)])
        assert version == upcoming
        for observer in self._observers:
            observer(kind, old, new)
        return Result(document, version)
