"""Create and delete the objects that ``antctl mc`` manages. All functions raise CommandError."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from antctl.errors import CommandError
from antctl.kube.client import Kube, Object, Progress, annotation, name_of, path_of, poll
from apis.multicluster import names
from client.resources import Resource
from runtime.interrupts import ending_in_order

DELETION_TIMEOUT = 60.0  # seconds


def metadata(name: str, namespace: str, annotations: dict[str, str] | None = None) -> Object:
    """Return metadata that marks an object as one that antctl may delete."""
    marked = {names.CREATED_BY_ANTCTL: "true", **(annotations or {})}
    return {"name": name, "namespace": namespace, "annotations": marked}


def is_managed(obj: Object) -> bool:
    return annotation(obj, names.CREATED_BY_ANTCTL) == "true"


def require_items(kube: Kube, resource: Resource, namespace: str, **query: str) -> list[Object]:
    """List a resource, which must be installed."""
    if not (listing := kube.get(resource.path(namespace=namespace), **query)):
        raise CommandError(
            f"the cluster does not serve {resource.full_name}: run antctl mc deploy first, or select "
            "another cluster with --context"
        )
    return listing.get("items") or []


def delete_and_wait(kube: Kube, path: str) -> bool:
    """Delete an object, wait for its finalizers, and return whether it existed."""
    existed = kube.delete(path)
    if not poll(lambda: not kube.get(path), DELETION_TIMEOUT):
        raise CommandError(f"{path} is still being deleted: check that antrea-mc-controller is running")
    return existed


@dataclass(slots=True)
class Transaction:
    """Changes that are undone if the command fails."""

    kube: Kube
    _undo: list[tuple[str, Callable[[], object]]] = field(default_factory=list)

    def create(self, obj: Object) -> None:
        path = path_of(obj)
        self.kube.create(path.rpartition("/")[0], obj)
        self._undo.append((f"{_title(obj)} deleted", lambda: delete_and_wait(self.kube, path)))

    def patch(self, obj: Object, patch: Object, inverse: Object) -> None:
        self.kube.patch(path_of(obj), patch)
        self._undo.append((f"{_title(obj)} restored", lambda: self.kube.patch(path_of(obj), inverse)))

    def roll_back(self, failure: str, progress: Progress) -> None:
        if self._undo:
            progress(f"{failure}. Deleting the created resources")
        for message, undo in reversed(self._undo):
            try:
                undo()
            except CommandError as error:
                progress(f"Failed to undo a change: {error}")
            else:
                progress(message)


@contextmanager
def transaction(kube: Kube, failure: str, progress: Progress) -> Iterator[Transaction]:
    """Roll back on any exception, including Ctrl-C and SIGTERM. ``failure`` is printed first."""
    changes = Transaction(kube)
    with ending_in_order():
        try:
            yield changes
        except BaseException:
            changes.roll_back(failure, progress)
            raise


def _title(obj: Object) -> str:
    return f'{obj["kind"]} "{obj["metadata"]["namespace"]}/{name_of(obj)}"'
