"""Policies hold while Pods come and go on the kernel datapath."""

from __future__ import annotations

import pytest

from tests.podchurn import churn
from tests.podchurn.test_churn import SEED, lab_with_few_addresses

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(1500)]


async def test_the_guarantee_holds_on_the_kernel_datapath(tmp_path):
    with lab_with_few_addresses(tmp_path, family="dual", datapath="kernel") as lab:
        assert await churn.violations(lab, SEED, ["no agent", "ended Pods run on"]) == []
