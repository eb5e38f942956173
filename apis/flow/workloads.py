"""Derive a workload's name from its Pod's name, which also works for Pods that no longer exist."""

from __future__ import annotations

import re
from typing import Final

# What Kubernetes' controllers append: a template hash or a CronJob's time and five random characters, or a
# StatefulSet's ordinal. The flow store uses the same pattern in SQL.
POD_SUFFIX: Final = r"((-[0-9bcdf]{6,10})?-[bcdfghjklmnpqrstvwxz2456789]{5}|-[0-9]+)$"


def workload_name(pod: str) -> str:
    return re.sub(POD_SUFFIX, "", pod)
