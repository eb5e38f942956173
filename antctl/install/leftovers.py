"""Delete the temporary objects of an ``antctl install`` or ``antctl uninstall`` that was killed."""

from __future__ import annotations

from antctl.kube.check_namespace import labels
from antctl.kube.client import CORE, Kube, Progress, name_of
from antctl.kube.pods import RUN_LABEL


def delete(kube: Kube, progress: Progress) -> None:
    """Raises CommandError. The Namespaces of ``antctl check`` are not restricted, so they stay."""
    kube.delete(f"{CORE}/pods", labelSelector=RUN_LABEL)  # a pending clean_node would undo an installation
    selector = ",".join(f"{key}={value}" for key, value in labels("restricted").items())
    for namespace in kube.items("/api/v1/namespaces", labelSelector=selector):
        if "deletionTimestamp" not in namespace["metadata"]:
            progress(f"Deleting Namespace {name_of(namespace)} of an earlier network test")
            kube.delete(f"/api/v1/namespaces/{name_of(namespace)}")
