"""Per-Namespace accounting of a shared resource."""

from __future__ import annotations

import pytest

from runtime.quota import CLUSTER, Quota, QuotaExceeded, SharedResources


@pytest.fixture
def quota() -> Quota:
    quota = Quota("tags", capacity=10, reserved=4, per_namespace=4, setting="namespaceLimits.tags")
    quota.acquire("first", "a", 4)
    return quota


def test_a_namespace_is_limited_until_it_releases_units(quota: Quota) -> None:
    with pytest.raises(QuotaExceeded, match=r"Namespace a .* limit of 4 tags.* namespaceLimits.tags"):
        quota.acquire("second", "a")
    quota.release("first")
    quota.acquire("second", "a")
    assert quota.usage() == (1, 10, 1)


def test_namespaces_together_cannot_take_the_reserve(quota: Quota) -> None:
    quota.acquire("second", "b", 2)
    with pytest.raises(QuotaExceeded, match="All 6 tags that Namespaces share"):
        quota.acquire("third", "c")
    quota.acquire("admin", CLUSTER, 4)
    with pytest.raises(QuotaExceeded, match="All 10 tags"):
        quota.acquire("more", CLUSTER)


def test_units_past_the_limit_can_be_kept_and_reduced(quota: Quota) -> None:
    quota.acquire("first", "a", 8, force=True)
    quota.acquire("first", "a", 7)
    with pytest.raises(QuotaExceeded):
        quota.acquire("first", "a", 8)
    assert quota.used_by("a") == 7


def test_metrics_show_the_usage(quota: Quota) -> None:
    resources = SharedResources("agent")
    resources.track("tags", quota.usage)
    quota.acquire("admin", CLUSTER, 5)
    assert {each.name: each.value for family in resources.collect() for each in family.samples} == {
        "antrea_agent_shared_resource_used": 9,
        "antrea_agent_shared_resource_capacity": 10,
        "antrea_agent_shared_resource_namespace_max": 4,
    }
