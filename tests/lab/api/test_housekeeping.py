"""What the lab's API clears away, with a clock of the test's own."""

from __future__ import annotations

import datetime

import pytest

from apiserver.documents.registry import Registry
from apiserver.stores import Stores
from lab.api.cluster import versions_after
from lab.api.controllers.housekeeping import Housekeeping
from lab.api.kinds import catalogue
from lab.api.reactor import Reactor
from runtime import clock


def test_an_event_lives_for_an_hour_from_its_last_write(monkeypatch: pytest.MonkeyPatch) -> None:
    """Whatever times are in it: a client may tell of yesterday, or repeat an event for days."""
    now = clock.now()
    registry = Registry(Stores(versions_after(0)))
    for kind in catalogue.kinds():
        registry.add_kind(kind)
    housekeeping = Housekeeping(registry, Reactor())
    events = registry.kinds["events"]
    for name in ("old", "repeated"):
        body = {
            "metadata": {"name": name, "namespace": "default"},
            "involvedObject": {"kind": "Pod", "name": "p", "namespace": "default"},
            "lastTimestamp": "2001-01-01T00:00:00Z",
        }
        registry.create(events, body)

    def left_after(minutes: int) -> list[str]:
        monkeypatch.setattr(clock, "now", lambda: now + datetime.timedelta(minutes=minutes))
        housekeeping.sweep()
        return sorted(event["metadata"]["name"] for event in registry.items("events"))

    assert left_after(59) == ["old", "repeated"]
    registry.update(events, "default", "repeated", lambda event, _: {**event, "count": 2}, unconditional=True)
    assert left_after(61) == ["repeated"]
    assert left_after(120) == []
