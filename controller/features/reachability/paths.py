"""A path that a connection's first packet can take, with the checks that it meets on the way."""

from __future__ import annotations

from typing import NamedTuple

from apis.antrea.drops import DropReason
from computation.reachability.ends import Traffic
from controller.features.reachability.arrival import Arrivals
from controller.features.reachability.places import Place


class PolicyCheck(NamedTuple):
    """A point on a packet's path where the ingress or egress policies of ``subject`` are evaluated.

    ``peers`` has each address that the other endpoint may have at that point.
    """

    direction: str
    subject: Place
    peers: Arrivals
    traffic: Traffic
    remark: str = ""


class FixedCheck(NamedTuple):
    """A verdict on a packet's path that does not depend on policies, such as a Pod reaching itself.

    ``reason`` is never redacted, so it must not name a namespaced object.
    """

    direction: str
    allowed: bool | None
    reason: str


class Drop(FixedCheck):
    """A verdict that a Node enforces by dropping or rejecting the packet."""

    drop_reason: DropReason

    @classmethod
    def of(cls, direction: str, reason: str, drop_reason: DropReason) -> Drop:
        check = cls(direction, False, reason)
        check.drop_reason = drop_reason
        return check


class Path(NamedTuple):
    """One route that a packet can take: its destination, and the checks that it must pass.

    ``steps`` describes load balancing and address translation for the user.
    """

    destination: Place
    traffic: Traffic
    checks: tuple[PolicyCheck | FixedCheck, ...] = ()
    steps: tuple[str, ...] = ()

    def check(self, check: PolicyCheck | FixedCheck) -> Path:
        return self._replace(checks=(*self.checks, check))

    def step(self, text: str) -> Path:
        return self._replace(steps=(*self.steps, text))

    def to(self, destination: Place, port: int | None) -> Path:
        """Return the path after destination NAT."""
        return self._replace(destination=destination, traffic=self.traffic._replace(port=port))


class PathUnknown(Exception):
    """The path cannot be determined. The message says why, and must not name an object of a Namespace."""
