"""Run all checks of a configuration in its lab."""

from __future__ import annotations

import asyncio

from prometheus_client.parser import text_string_to_metric_families

from client.resources import EGRESSES, NAMESPACES, PODS, SERVICES
from lab.handle import Lab
from tests.combinations import checks
from tests.combinations.catalog import Configuration, Refusal
from tests.combinations.scene import Scene, open_scene
from tests.combinations.traffic import wait
from tests.support.drops import drops_without_reason
from tests.support.lab import agent_get


async def check_configuration(configuration: Configuration, lab: Lab) -> None:
    async with open_scene(configuration, lab) as scene:
        for refusal in configuration.refusals:
            if (refusal.feature, refusal.by) == ("egress", "condition"):
                await _expect_egress_condition(scene, refusal)
        # In the first round, a check can pass before another feature has taken effect.
        for number in (1, 2):
            results = await asyncio.gather(*(_failures(scene, name) for name in configuration.features))
            assert not any(results), f"round {number} of {configuration}:\n{''.join(results)}"
        await _expect_no_duplicate_watches(lab)
        assert await asyncio.to_thread(drops_without_reason, lab, "node-1") == []


async def _expect_no_duplicate_watches(lab: Lab) -> None:
    watches = {
        (sample.labels["path"], sample.labels["field_selector"]): sample.value
        for family in text_string_to_metric_families(
            await asyncio.to_thread(agent_get, lab, "node-1", "/metrics")
        )
        for sample in family.samples
        if sample.name == "antrea_kubernetes_watches"
    }
    assert {(PODS.path(), "spec.nodeName=node-1"), (NAMESPACES.path(), ""), (SERVICES.path(), "")} <= set(
        watches
    )
    assert max(watches.values()) == 1, f"the agent watches a resource twice: {watches}"


async def _failures(scene: Scene, feature: str) -> str:
    text = ""
    for version in scene.versions_of(feature):
        try:
            await getattr(checks, feature)(scene, version)
        except AssertionError as error:
            text += f"{feature}, IPv{version}: {error}\n"
    return text


async def _expect_egress_condition(scene: Scene, refusal: Refusal) -> None:
    async def is_reported() -> bool:
        egresses = (await scene.get(EGRESSES.path()))["items"]
        return all(refusal.message in str(each["status"]["conditions"]) for each in egresses)

    await scene.apply_objects("egress")
    await wait(is_reported, refusal.message, ignoring=KeyError)
