"""A daemon's lasting problems, published as an annotation of AntreaAgentInfo and AntreaControllerInfo."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

ANNOTATION: Final = "antrea.io/health"
MAX_FINDINGS: Final = 20
MAX_TEXT: Final = 1000  # characters of a cause or remedy
MAX_NODES: Final = 20  # in one finding


class Finding(msgspec.Struct, frozen=True, omit_defaults=True):
    """See ``runtime.health.Finding``."""

    component: str
    severity: Literal["failure", "warning"]
    cause: str
    remedy: str = ""
    nodes: tuple[str, ...] = ()
    replica: str = ""  # the controller replica that has the problem; empty for the one that reports


class Report(msgspec.Struct, frozen=True, omit_defaults=True):
    version: str  # of the daemon; a report of another version is outdated, as after a rollback
    findings: tuple[Finding, ...] = ()
    omitted: int = 0  # findings beyond MAX_FINDINGS
