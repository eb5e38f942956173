"""Gateways with the default failure timeout."""

import pytest

from tests.e2e.multicluster.failures import TestGatewayFailover  # noqa: F401

pytestmark = [pytest.mark.lab, pytest.mark.failover, pytest.mark.timeout(900)]
