"""Build Kubernetes Events, which `kubectl describe` shows below an object."""

from __future__ import annotations

import time
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from client.resources import GROUP_EVENTS


@dataclass(frozen=True, slots=True)
class Subject:
    """The object that an Event is about."""

    api_version: str
    kind: str
    name: str
    uid: str
    namespace: str = ""

    @property
    def path(self) -> str:
        """The API path for creating its Events; cluster-scoped objects use the default Namespace."""
        return GROUP_EVENTS.path(namespace=self.namespace or "default")

    @property
    def reference(self) -> dict[str, str]:
        found = {"apiVersion": self.api_version, "kind": self.kind, "name": self.name, "uid": self.uid}
        return {**found, "namespace": self.namespace} if self.namespace else found


def event(
    subject: Subject, reporter: str, instance: str, action: str, reason: str, note: str, kind: str = "Normal"
) -> dict[str, Any]:
    """Build an Event for ``subject.path``. ``instance`` names the replica; ``kind`` is Normal or Warning."""
    return {
        "metadata": {
            "name": f"{subject.name[:236].rstrip('.-')}.{time.time_ns():x}",  # at most 253 characters
            "namespace": subject.namespace or "default",
        },
        "eventTime": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%S.%f}Z",
        "reportingController": reporter,
        "reportingInstance": instance,
        "type": kind,
        "action": action,
        "reason": reason,
        "note": note,
        "regarding": subject.reference,
    }
