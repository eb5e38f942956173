"""The conditions that the controller writes to an Egress. Agents own IPAssigned."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from apis.addresses import IPAddress
from apis.antrea.egresses import Egress, EgressStatus
from apis.kubernetes.meta import Condition
from controller.features.egress.externalips.pool import parsed
from runtime.clock import now_text

IP_ALLOCATED: Final = "IPAllocated"
CLOUD_IP_ASSIGNED: Final = "CloudIPAssigned"


def find_condition(egress: Egress, condition_type: str) -> Condition | None:
    conditions = (egress.status.conditions if egress.status else None) or ()
    return next((each for each in conditions if each.type == condition_type), None)


def confirmed_ips(egress: Egress) -> list[IPAddress]:
    """Return the IPs that the status reports as allocated. The spec may have changed since."""
    status, allocated = egress.status or EgressStatus(), find_condition(egress, IP_ALLOCATED)
    texts = status.allocated_ips or ()
    if not texts and allocated is not None and allocated.status == "True":
        texts = (egress.spec.egress_ip or status.egress_ip,)
    return [ip for text in texts if (ip := parsed(text))]


def updated_status(egress: Egress, condition_type: str, desired: Condition | None) -> dict[str, Any] | None:
    """Return the Egress's status with one condition replaced or removed, or None if nothing changes."""
    status = egress.status or EgressStatus()
    present = find_condition(egress, condition_type)
    if present is desired or (present and desired and _content(present) == _content(desired)):
        return None
    conditions = [each for each in status.conditions or () if each.type != condition_type]
    if desired is not None:
        since = present.last_transition_time if present and present.status == desired.status else now_text()
        conditions.append(msgspec.structs.replace(desired, last_transition_time=since))
    document: dict[str, Any] = msgspec.to_builtins(
        msgspec.structs.replace(status, conditions=tuple(conditions) or None)
    )
    return document


def _content(condition: Condition) -> tuple[str, str, str]:
    """Return the fields to compare, which exclude the timestamp."""
    return condition.status, condition.reason, condition.message
