"""Keep serving the webhook that older manifests call for kinds that were only stored. It allows all."""

from __future__ import annotations

from apiserver.admission import ALLOWED, Handler
from controller.core.feature import Feature


class StoredOnly(Feature):
    webhooks = ("/validate/stored-only",)

    def admit(self, path: str) -> Handler:
        return lambda request: ALLOWED
