"""Run all checks of a configuration in its lab."""

from __future__ import annotations

import asyncio

from client.resources import EGRESSES
from lab.handle import Lab
from tests.combinations import checks
from tests.combinations.catalog import Configuration, Refusal
from tests.combinations.scene import Scene, open_scene
from tests.combinations.traffic import wait


async def check_configuration(configuration: Configuration, lab: Lab) -> None:
    async with open_scene(configuration, lab) as scene:
        for refusal in configuration.refusals:
            if (refusal.feature, refusal.by) == ("egress", "condition"):
                await _expect_egress_condition(scene, refusal)
        # In the first round, a check can pass before another feature has taken effect.
        for number in (1, 2):
            results = await asyncio.gather(*(_failures(scene, name) for name in configuration.features))
            assert not any(results), f"round {number} of {configuration}:\n{''.join(results)}"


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
