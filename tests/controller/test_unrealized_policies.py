"""The metric behind the alert for policies that are not realized."""

from __future__ import annotations

from apis.controlplane.records import PolicyRecord
from apis.record import Change
from controller.core.status.realization import Realization
from controller.features.networkpolicy.metrics import UNREALIZED, UnrealizedPolicies


async def test_a_policy_counts_while_it_stays_unrealized() -> None:
    records: dict[str, PolicyRecord] = {}
    realization = Realization()
    policies = UnrealizedPolicies(realization, records.get)
    realization.failed = policies.failed

    def publish(generation: int, barred_by: str = "") -> None:
        records["p"] = PolicyRecord("p", generation, frozenset("ab"), b"", 0, barred_by)
        policies.published([Change("networkpolicies", None, records["p"])])

    async def count() -> dict[str, float]:
        await policies.count()
        (family,) = UNREALIZED.collect()
        return {sample.labels["phase"]: sample.value for sample in family.samples if sample.value}

    publish(1)
    realization.note("p", "a", 1, False, "")
    assert [await count(), await count()] == [{}, {"Realizing": 1}]
    realization.note("p", "b", 1, False, "")
    assert await count() == {}
    realization.note("p", "b", 1, True, "no priority is free")
    assert [await count(), await count()] == [{}, {"Failed": 1}]
    publish(2)
    assert await count() == {"Realizing": 1}
    publish(3, barred_by="shop/group")
    assert await count() == {"Pending": 1}
    del records["p"]
    assert await count() == {}
