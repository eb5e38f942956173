"""The configurations of tests/combinations/catalog.yaml with encryption."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.combinations.catalog import CATALOG, IN_CI, Configuration
from tests.combinations.run import check_configuration
from tests.combinations.scene import lab_of

pytestmark = [pytest.mark.kernel, pytest.mark.timeout(1200)]

CONFIGURATIONS = [
    pytest.param(each, marks=() if str(each) in IN_CI else pytest.mark.soak)
    for each in CATALOG.configurations
    if each.encrypted
]


@pytest.mark.parametrize("configuration", CONFIGURATIONS, ids=str)
async def test_features_work_together_with_encryption(configuration: Configuration, tmp_path: Path) -> None:
    with lab_of(configuration, tmp_path) as lab:
        await check_configuration(configuration, lab)
