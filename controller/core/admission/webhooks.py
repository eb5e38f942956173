"""Register each feature's admission and conversion webhooks. Disabled features reject new objects."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from apiserver.admission import Admission, Handler
from apiserver.conversion import Conversion
from apiserver.server import ApiServer
from controller.core.admission.switched_off import switched_off
from controller.core.admission.unbuilt import unbuilt
from controller.core.feature import Feature

# Old manifests configure a ClusterGroup conversion webhook. Respond with 404 rather than 403.
_NOT_SERVED = ("/convert/clustergroup",)

Find = Callable[[type[Feature]], Feature | None]
"""Returns the instance of a feature class, or None if it is disabled."""


def unauthenticated_paths(features: Iterable[type[Feature]]) -> frozenset[str]:
    """Return the paths that need no authorization: kube-apiserver calls webhooks without credentials."""
    served = (path for feature in features for path in (*feature.webhooks, *feature.conversions))
    return frozenset((*served, *_NOT_SERVED))


def register(server: ApiServer, features: Iterable[type[Feature]], find: Find) -> None:
    features = tuple(features)
    server.always_allow |= unauthenticated_paths(features)
    admission, conversion = Admission(server), Conversion(server)
    for kind in features:
        for path, converter in kind.conversions.items():
            conversion.path(path, converter)
        feature = find(kind)
        for path in kind.webhooks:
            admission.path(path, switched_off(kind) if feature is None else _rule(feature, path))


def _rule(feature: Feature, path: str) -> Handler:
    rule = feature.admit(path)
    return rule if feature.built else unbuilt(rule)
