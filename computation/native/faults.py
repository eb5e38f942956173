"""Read invalid policies and groups so that they fail closed.

Admission rejects an invalid object, but one can still be stored: by an older release, or as a kind that has
no webhook. Skipping it would leave its Pods open. So the readers record each fault and continue:

- An invalid selector is read literally (`apis.labels.literal_selector`).
- An invalid port stands for every port of its protocol.
- A rule that has a fault, or whose policy has one in its subject, allows nothing (`closed_rule`).
"""

from __future__ import annotations

from collections.abc import Iterator

from apis.controlplane import wire
from apis.kubernetes.networking import NetworkPolicyPort
from apis.labels import LabelSelector, Selector, SelectorError, literal_selector
from computation.errors import MalformedObject
from computation.native.rules import Rule
from computation.reading import PROTOCOLS, SelectorCache, Written, check_ports, encoded_port, malformed


class FieldReader:
    """Parses the selectors and ports of one object, and records invalid fields instead of raising."""

    def __init__(self, written: Written, selectors: SelectorCache) -> None:
        self._written = written
        self._selectors = selectors
        self.first_fault: MalformedObject | None = None
        self.faults = 0

    def add_fault(self, field: str, problem: str) -> None:
        self.faults += 1
        if self.first_fault is None:
            self.first_fault = malformed(self._written, field, problem)

    def selector(self, selector: LabelSelector | None, field: str) -> Selector | None:
        if selector is None:
            return None
        try:
            return self._selectors.get(selector, field)
        except SelectorError as error:
            self.add_fault(error.field, str(error))
            return literal_selector(selector)

    def port(
        self, port: NetworkPolicyPort, field: str, sources: tuple[int | None, int | None] = (None, None)
    ) -> bytes:
        """Return the encoded port. ``sources`` are the first and the last source port."""
        try:
            check_ports(self._written, field, zip(("sourcePort", "sourceEndPort"), sources, strict=True))
            if isinstance(port.port, int) and (port.end_port or port.port) < port.port:
                raise malformed(self._written, field, "the range ends before it starts")
            return encoded_port(self._written, field, port) + wire.source_ports(*sources)
        except MalformedObject as error:
            self.add_fault(error.field, error.problem)
            return wire.service(port.protocol if port.protocol in PROTOCOLS else "TCP", None)


def closed_rule(rule: Rule) -> Iterator[Rule]:
    """Yield the replacement of an invalid rule, if it needs one.

    An Allow rule is omitted. A layer 7 rule also denies the requests that it does not list, and a Pass rule
    leaves the verdict to policies that may deny, so both become Drop.
    """
    if rule.action != "Allow" or rule.layer7:
        yield rule._replace(action="Reject" if rule.action == "Reject" else "Drop", layer7=())
