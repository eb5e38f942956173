"""The configurations without encryption. tests/kernel/test_combinations.py runs the others."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.combinations.catalog import CATALOG, IN_CI, Configuration
from tests.combinations.run import check_configuration
from tests.combinations.scene import lab_of

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

CONFIGURATIONS = [
    pytest.param(each, marks=() if str(each) in IN_CI else pytest.mark.soak)
    for each in CATALOG.configurations
    if not each.encrypted
]


@pytest.mark.parametrize("configuration", CONFIGURATIONS, ids=str)
async def test_features_work_together(configuration: Configuration, tmp_path: Path) -> None:
    with lab_of(configuration, tmp_path) as lab:
        await check_configuration(configuration, lab)
