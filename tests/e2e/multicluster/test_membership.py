"""Outages, leaving and joining. These tests mostly wait, so they run in a second ClusterSet."""

# ruff: noqa: F401

import pytest

from tests.e2e.multicluster.failures import TestLeaving
from tests.e2e.multicluster.guards import TestGuards
from tests.e2e.multicluster.manual import TestManual
from tests.e2e.multicluster.outages import TestOutages

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]
