"""The watches that exporting and importing share."""

from __future__ import annotations

from apis.multicluster import names
from client.resources import ENDPOINT_SLICES, SERVICE_EXPORTS, SERVICE_IMPORTS, SERVICES
from computation.clusterset.exports import parse_endpoints, parse_service
from multicluster.member.context import Member
from multicluster.sources import Sources


class ServiceCaches:
    def __init__(self, member: Member) -> None:
        self.namespaces = member.namespaces
        self.services = member.store(SERVICES, "Service")
        self.slices = member.store(ENDPOINT_SLICES, "EndpointSlice")
        self.service_exports = member.store(SERVICE_EXPORTS, "ServiceExport")
        self.service_imports = member.store(SERVICE_IMPORTS, "ServiceImport")
        self.exported_services = Sources(member.exports, names.KIND_SERVICE, parse_service)
        self.exported_endpoints = Sources(member.exports, names.KIND_ENDPOINTS, parse_endpoints)

    async def wait_synced(self) -> None:
        """Wait for this cluster's objects, but not for the leader's."""
        for store in (
            self.namespaces,
            self.services,
            self.slices,
            self.service_exports,
            self.service_imports,
        ):
            await store.wait_synced()
