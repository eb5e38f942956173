"""Traffic across clusters. The tests are collected here so that they share one ClusterSet."""
# ruff: noqa: F401

import pytest

from tests.e2e.multicluster.gateways import TestGateways
from tests.e2e.multicluster.labcommands import TestLabCommands
from tests.e2e.multicluster.policies import TestPolicies
from tests.e2e.multicluster.services import TestServices
from tests.e2e.multicluster.servicesmanual import TestServicesManual

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]  # the first test also starts the lab
