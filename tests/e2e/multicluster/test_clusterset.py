"""All packet tests across clusters. They are collected here because a file's tests run on one worker."""
# ruff: noqa: F401

import pytest

from tests.e2e.multicluster.failures import TestFailures
from tests.e2e.multicluster.gateways import TestGateways
from tests.e2e.multicluster.labcommands import TestLabCommands
from tests.e2e.multicluster.manual import TestManual
from tests.e2e.multicluster.outages import TestOutages
from tests.e2e.multicluster.policies import TestPolicies
from tests.e2e.multicluster.services import TestServices
from tests.e2e.multicluster.servicesmanual import TestServicesManual

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]  # the first test also starts the lab
