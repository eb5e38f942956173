"""Remove the webhooks that a new manifest no longer lists.

Server-side apply cannot do that: the controller owns each webhook's caBundle, which would remain as an
invalid entry.
"""

from __future__ import annotations

from typing import Any

KINDS = ("MutatingWebhookConfiguration", "ValidatingWebhookConfiguration")


def removal_patch(stored: dict[str, Any], manifest: dict[str, Any]) -> list[dict[str, str]]:
    """Return the JSON patch to send before applying ``manifest``. It is empty if no webhook is obsolete."""
    kept = {webhook["name"] for webhook in manifest.get("webhooks") or ()}
    patch = []
    for index, webhook in reversed(list(enumerate(stored.get("webhooks") or ()))):
        if webhook["name"] not in kept:
            patch.append({"op": "test", "path": f"/webhooks/{index}/name", "value": webhook["name"]})
            patch.append({"op": "remove", "path": f"/webhooks/{index}"})
    return patch
