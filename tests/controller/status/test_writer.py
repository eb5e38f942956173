"""From reports to the status of a policy, when answers, events and changes of leader come at a bad moment."""

from __future__ import annotations

import asyncio

import pytest

from client.errors import ApiError, ConnectionFailed
from runtime import pace
from tests.controller.status.cluster import LONG, Api, Replica, calm_down

pytestmark = pytest.mark.usefixtures("virtual_time")

MOMENT = 0.3  # seconds: more than a round's pause


async def writing(*names: str) -> tuple[Api, Replica]:
    """The status of the first of these policies is on its way to the API."""
    api = Api()
    replica = Replica(api)
    for name in names:
        api.create(name)
    replica.catch_up()
    replica.lead()
    await asyncio.sleep(MOMENT)
    return api, replica


def realized(api: Api, name: str) -> int | None:
    status = api.objects[name].status
    return None if status is None else status.current_nodes_realized


async def test_a_late_answer_does_not_hide_that_somebody_has_removed_the_status() -> None:
    api, replica = await writing("web")
    api.handle(api.requests[0])
    api.edit("web", status=None)
    replica.catch_up()
    await calm_down(api, replica)
    assert realized(api, "web") == 0


@pytest.mark.parametrize("failure", [None, ConnectionFailed("broken"), ApiError(500, "", "broken")])
async def test_a_late_answer_leaves_nothing_of_what_is_gone(failure: Exception | None) -> None:
    api, replica = await writing("web")
    api.handle(api.requests[0])
    api.delete("web")
    replica.catch_up()
    api.answer(api.requests[0], failure)
    await calm_down(api, replica)
    await replica.resign()
    assert not replica.remembers("web")


async def test_nothing_is_left_of_a_policy_that_came_and_went_in_one_batch() -> None:
    api, replica = await writing()
    api.create("web")
    api.edit("web", staged=True)
    api.delete("web")
    await calm_down(api, replica)
    assert not replica.remembers("uid-")


@pytest.mark.parametrize("published", [0, 1])
async def test_a_policy_does_not_get_the_status_of_the_last_one_of_its_name(published: int) -> None:
    api, replica = await writing("web")
    await calm_down(api, replica)
    old = api.objects["web"].uid
    api.delete("web")
    api.create("web")
    replica.take()
    replica.publish(published)
    replica.report(old, "n1")
    await asyncio.sleep(MOMENT)
    await calm_down(api, replica)
    assert not api.misplaced
    assert realized(api, "web") == 0


async def test_the_status_reports_an_invalid_open_connections_annotation_until_it_is_corrected() -> None:
    api, replica = await writing("web")
    for value, expected in (("End", [("EndsConnections", "InvalidAnnotation")]), ("end", [])):
        api.edit("web", open_connections=value)
        await calm_down(api, replica)
        assert [(each.type, each.reason) for each in api.objects["web"].status.conditions[1:]] == expected


async def test_nodes_that_have_staged_a_policy_do_not_count_as_enforcing_it() -> None:
    api, replica = await writing("web")
    api.edit("web", staged=True)
    await calm_down(api, replica)
    replica.report(api.objects["web"].uid, "n1")
    await calm_down(api, replica)
    staged = api.objects["web"].status
    api.edit("web", staged=False)
    replica.take()
    await asyncio.sleep(MOMENT)
    assert api.objects["web"].status == staged
    await calm_down(api, replica)
    assert realized(api, "web") == 0


async def test_a_server_that_starts_and_does_not_know_the_kind_yet_is_asked_again() -> None:
    api, replica = await writing("web")
    api.answer(api.requests[0], ApiError(404, "", "404 page not found"))
    await calm_down(api, replica)
    assert realized(api, "web") == 0


@pytest.mark.parametrize("code", [403, 422])
async def test_a_status_that_is_refused_holds_up_no_other(code: int) -> None:
    api, replica = await writing()
    api.prompt = True
    api.refusing["bad"] = ApiError(code, "", "no")
    api.create("bad")
    replica.catch_up()
    await asyncio.sleep(LONG)
    for name in "abc":
        api.create(name)
        replica.catch_up()
        await asyncio.sleep(MOMENT)
        assert realized(api, name) == 0
    assert api.asked.count("bad") < 20
    api.refusing.clear()
    await calm_down(api, replica)
    assert realized(api, "bad") == 0


@pytest.mark.parametrize("failure", [ConnectionFailed("away"), ApiError(429, "", ""), ApiError(503, "", "")])
async def test_a_server_in_trouble_is_not_asked_for_each_policy(failure: Exception) -> None:
    names = [f"p{number}" for number in range(50)]
    api, _ = await writing(*names)
    api.prompt, api.refusing = True, dict.fromkeys(names, failure)
    api.answer(api.requests[0])
    await asyncio.sleep(LONG)
    assert len(api.asked) < 5 + LONG / 1.5, "after a few quick retries, one request every 1.5 to 3 s"


async def test_a_policy_with_many_reports_is_a_few_writes_and_holds_up_no_other() -> None:
    api, replica = await writing("busy", "quiet")
    api.prompt = True
    uid = api.objects["busy"].uid
    for number in range(1000):
        replica.report(uid, "n1", f"trouble {number}")
        if number == 0:
            api.answer(api.requests[0])
        await asyncio.sleep(0.0005)
    assert realized(api, "quiet") == 0
    assert api.asked.count("busy") < 10


async def test_who_takes_over_looks_at_the_policies_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    api, replica = await writing(*"abcdef")
    await calm_down(api, replica)
    await replica.resign()
    for name in api.objects:
        api.edit(name)
    replica.catch_up()
    monkeypatch.setattr(pace, "SLICE_SECONDS", 0)
    looked: list[str] = []
    summary = replica.realization.summary
    monkeypatch.setattr(replica.realization, "summary", lambda *of: looked.append(of[0]) or summary(*of))
    replica.lead()
    await asyncio.sleep(0)
    assert len(looked) < 6
    await asyncio.sleep(MOMENT)
    assert len(looked) == 6
