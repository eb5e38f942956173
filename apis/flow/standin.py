"""The annotations with which antrea-controller stands in for a stopped flow aggregator.

Kubernetes cannot finish deleting any Namespace while an APIService is unavailable. So the controller points
the aggregator's APIService at itself, and the aggregator points it back when it runs again.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from apis.flow.query import GROUP, VERSION

API_SERVICE = f"{VERSION}.{GROUP}"
ALLOWED = f"{GROUP}/allow-stand-in"  # "true" in the manifests of aggregators that point it back
SAVED = f"{GROUP}/aggregator-service"  # the aggregator's spec.service, as JSON


class ServiceReference(msgspec.Struct, frozen=True):
    namespace: str
    name: str
    port: int = 443


def replaced_service(api_service: Mapping[str, Any]) -> ServiceReference | None:
    """Return the aggregator's Service if the controller stands in for it.

    The annotation alone does not show that, because it remains when the manifests are applied again.
    """
    annotations = api_service.get("metadata", {}).get("annotations") or {}
    try:
        saved = msgspec.json.decode(annotations.get(SAVED, ""), type=ServiceReference)
    except msgspec.DecodeError:
        return None
    current = api_service.get("spec", {}).get("service") or {}
    return saved if saved.name != current.get("name") else None
