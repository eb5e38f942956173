"""A feature that is written with the released names takes part in the agent's lifecycle."""

from __future__ import annotations

import warnings
from types import SimpleNamespace
from typing import Any

import pytest

from agent import assembly, features, registry

with warnings.catch_warnings(action="ignore", category=DeprecationWarning):
    from agent.feature import Feature

    from agent import shared, switch

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")

AGENT: Any = SimpleNamespace()
HOOKS = [("known", "wait_synced"), ("removed", "after_prune"), ("datapath_is_back", "on_ovs_restart")]


@pytest.mark.parametrize("old, new", HOOKS)
async def test_overrides_with_old_and_new_names_call_each_other_through_super(old: str, new: str) -> None:
    calls = []

    def subclass(base: type, name: str) -> type:
        async def hook(self: Feature) -> None:
            await getattr(super(made, self), name)()
            calls.append(name)

        made = type("Subclass", (base,), {name: hook})
        return made

    feature = subclass(subclass(subclass(Feature, old), new), old)(AGENT)
    await getattr(feature, new)()
    await getattr(feature, old)()
    assert calls == [old, new, old] * 2


async def test_old_class_methods_get_the_subclass() -> None:
    cleaned = []

    class Inverted(Feature):
        @classmethod
        def wanted(cls, settings: Any) -> bool:
            return not super().wanted(settings)

        @classmethod
        async def tidy(cls, agent: Any) -> None:
            cleaned.append(cls)

    class Gated(Inverted):
        gates = ("Off",)

    settings: Any = SimpleNamespace(gates=SimpleNamespace(enabled=lambda gate: False))
    assert (Inverted.is_enabled(settings), Gated.is_enabled(settings)) == (False, True)
    await Gated.clean_up_disabled(AGENT)
    assert cleaned == [Gated]


def test_overriding_an_old_hook_warns_at_the_class_definition() -> None:
    with pytest.deprecated_call(match="use agent.core.feature.Feature.drop_stale_state instead") as caught:

        class Old(Feature):
            def forget(self) -> None:
                pass

    assert [each.filename for each in caught] == [__file__]


def test_a_mixin_overrides_an_old_name() -> None:
    class Mixin:
        def forget(self) -> str:
            return "mixin"

    class Mixed(Mixin, Feature):
        pass

    assert Mixed(AGENT).drop_stale_state() == "mixin"


def test_setting_an_old_name_sets_the_new_one() -> None:
    class Greeting(Feature):
        figures = ()

        def __init__(self, agent: Any) -> None:
            super().__init__(agent)
            self.answers = {**self.answers, "/greeting": print}
            self.figures = ["collector"]
            self.forget = print

    feature = Greeting(AGENT)
    assert (feature.api_handlers, feature.metric_collectors) == ({"/greeting": print}, ["collector"])
    assert feature.drop_stale_state is feature.forget is print


def test_a_feature_is_registered_through_the_old_list(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(features, "FEATURES", (*features.FEATURES, Feature))
    assert registry.FEATURES[-1] is Feature


def test_the_old_constructors_are_the_ones_that_the_agent_uses() -> None:
    assert shared.share is assembly.build_agent
    assert switch.Switch is assembly.Switch
