"""The controller's support bundle: computed objects, controller info and logs."""

from __future__ import annotations

import json
from collections.abc import Iterator

from apis.record import Media, Record
from apiserver.diagnostics import archive
from apiserver.diagnostics.bundles import SupportBundles
from apiserver.resources import ResourceInfo
from apiserver.stores import Stores
from controller.core.api import resources
from controller.features.infos.controller import ControllerInfo
from runtime import log
from runtime.pace import paced

KINDS = (
    resources.NETWORK_POLICIES,
    resources.ADDRESS_GROUPS,
    resources.APPLIED_TO_GROUPS,
    resources.EGRESS_GROUPS,
)


def support_bundles(stores: Stores, info: ControllerInfo) -> SupportBundles:
    async def contents(oldest: float) -> archive.Members:
        # A consistent snapshot. Records are immutable, so a thread can encode them later.
        found: list[tuple[ResourceInfo, list[Record]]] = []
        for kind, parts in [(kind, stores.sorted_parts(kind.store)) for kind in KINDS]:
            found.append((kind, [stored.record async for part in paced(parts) for _, stored in part]))
        return {
            "controllerinfo": archive.text(json.dumps(info.document(), indent=2).encode()),
            **{
                kind.plural: archive.listing(kind.list_kind, kind.api_version, _encoded(records))
                for kind, records in found
            },
            **archive.logs("controller", log.files(), oldest),
        }

    return SupportBundles("controller", contents)


def _encoded(records: list[Record]) -> Iterator[bytes]:
    return (record.encode(Media.JSON, None, "") for record in records)
