"""The status of SupportBundleCollections, in Antrea v2.7's words."""

from __future__ import annotations

from apis.antrea.supportbundles import CollectionStatus
from controller.features.supportbundles.conditions import Report, expired_before_start, progress

DONE, SPAN = Report(True), frozenset(("a", "b", "n/c"))


def said(status: CollectionStatus) -> dict[str, str]:
    """By condition: whether it holds, with reason and message."""
    return {
        each.type: " ".join(filter(None, (each.status, each.reason, each.message)))
        for each in status.conditions or ()
    }


def test_while_agents_report() -> None:
    nobody = progress(SPAN, {}, expired=False)
    assert said(nobody) == {
        "Started": "True", "BundleCollected": "False", "CollectionFailure": "False", "Completed": "False",
    }  # fmt: skip
    first = progress(SPAN, {"a": DONE, "gone": DONE}, expired=False)
    assert (first.collected_nodes, first.desired_nodes) == (1, 3)
    assert said(first) == {**said(nobody), "BundleCollected": "True"}


def test_failures_are_grouped_by_their_reason() -> None:
    reports = {"n/c": Report(False, "full"), "a": Report(False, "full"), "b": Report(False)}
    status = progress(SPAN, reports, expired=False)
    assert status.collected_nodes == 0
    assert said(status) == {
        "Started": "True",
        "BundleCollected": "False",
        "CollectionFailure": 'True InternalError Failed Agent count: 3, "full":[a, n/c], "unknown error":[b]',
        "Completed": "True",
    }


def test_who_is_silent_to_the_end_has_failed() -> None:
    status = progress(SPAN, {"a": DONE}, expired=True)
    assert said(status)["Completed"] == "True"
    assert said(status)["CollectionFailure"].endswith('before the collection expired":[b, n/c]')


def test_nobody_to_be_asked() -> None:
    assert said(progress(frozenset(), {}, expired=False))["Completed"] == "True"


def test_too_late_to_begin() -> None:
    assert said(expired_before_start()) == {
        "Started": "False Expired",
        "BundleCollected": "False",
        "CollectionFailure": "True Expired",
        "Completed": "True",
    }
