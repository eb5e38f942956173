"""NodeIPAM relies on kube-apiserver's resourceVersions."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.controller.control_plane import ControlPlane
from tests.controller.test_node_ipam import check_takeover
from tests.kubernetes.cluster import Cluster

pytestmark = pytest.mark.kubernetes


async def test_a_former_leaders_delayed_write_is_rejected(cluster: Cluster, tmp_path: Path) -> None:
    plane = ControlPlane(tmp_path, cluster)
    await plane.start_api()
    await check_takeover(plane)
