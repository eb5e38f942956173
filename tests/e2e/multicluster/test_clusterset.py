"""Traffic across clusters. The tests are collected here so that they share one ClusterSet."""
# ruff: noqa: F401

import pytest

from tests.e2e.multicluster.failures import denied_traffic
from tests.e2e.multicluster.gateways import TestGateways
from tests.e2e.multicluster.labcommands import TestLabCommands
from tests.e2e.multicluster.policies import TestPolicies
from tests.e2e.multicluster.services import TestServices
from tests.e2e.multicluster.servicesmanual import TestServicesManual
from tests.e2e.multicluster.testbed import Bed

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]  # the first test also starts the lab


@pytest.mark.packets("Multicluster")
async def test_stretched_policy_rejects_only_the_selected_remote_client(bed: Bed) -> None:
    client, server = await bed.pod(1, "client"), await bed.pod(2, "web")
    await bed.export(2, "web")
    async with denied_traffic(bed, server):
        await bed.expect(client, await bed.imported(1, "web"))
