"""The benchmark of event-loop steps has a bounded workload, and reports failures."""

import asyncio

import pytest

from benchmarks import common, shapes, steps


@pytest.mark.parametrize(("pods", "selected"), [(4, 4), (1000, 10)])
def test_overlapping_policies_select_few_pods_in_a_namespace_of_any_size(pods, selected, tmp_path):
    def shape(cluster):
        for number in range(pods):
            cluster.pod("shop", {f"app-{number % 100}": "web"})

    shapes.write(shape, tmp_path / "data")
    [policy], changed = steps.overlapping_policies(tmp_path / "data", 1)

    def is_selected(pod):
        return policy["spec"]["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()

    assert sum(map(is_selected, steps.documents(tmp_path / "data", "pods"))) == selected
    assert is_selected(changed)


async def test_wait_that_times_out_names_its_condition():
    with pytest.raises(TimeoutError, match="waiting for the first computation"):
        async with common.waiting_for("the first computation", 0):
            await asyncio.Event().wait()
