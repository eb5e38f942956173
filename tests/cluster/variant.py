"""Options of every test cluster: ``make cluster CLUSTER_VARIANT='kube-proxy dual-stack'``."""

from __future__ import annotations

import os

_chosen = set(os.environ.get("CLUSTER_VARIANT", "").split())
if unknown := _chosen - {"kube-proxy", "dual-stack"}:
    raise ValueError(f"CLUSTER_VARIANT has {unknown.pop()!r}: write kube-proxy, dual-stack, or both")

KUBE_PROXY = "kube-proxy" in _chosen
DUAL_STACK = "dual-stack" in _chosen
