"""A list that is encoded object by object is the one that would have been encoded at once."""

from __future__ import annotations

import asyncio
import json
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from apiserver.endpoints import FunctionEndpoint, Functions
from apiserver.responses import indenting, render
from controller.core.api.resources import NETWORK_POLICY_STATS as INFO
from controller.features.statistics import stats
from controller.features.statistics.counters import Statistics
from runtime import pace
from tests.apiserver.conftest import bare_server

PATH = "/apis/stats.antrea.io/v1alpha1/networkpolicystats"
MEDIA = ("application/json", "application/yaml", "application/vnd.kubernetes.protobuf")
FORMS = ("", ";as=Table;v=v1;g=meta.k8s.io", ";as=PartialObjectMetadataList;v=v1beta1;g=meta.k8s.io")
QUERIES = ("", "?pretty=true", "?includeObject=Object", "?includeObject=None&pretty=1", "?includeObject=No")

VALUES = st.recursive(
    st.none() | st.integers(-5, 5) | st.text('a0]}\n"é', max_size=3),
    lambda inner: (
        st.lists(inner, max_size=5) | st.dictionaries(st.text('k\n"', max_size=2), inner, max_size=3)
    ),
)


@given(VALUES, st.integers(0, 2))
def test_what_is_indented_in_parts_is_indented_as_a_whole(value, depth):
    whole = json.dumps(value, indent=2, ensure_ascii=False).replace("\n", "\n" + "  " * depth)
    with mock.patch.object(indenting, "PART", 2):
        assert indenting.indented(value, depth).decode() == whole


def test_what_is_nested_deeply_is_indented_too():
    text = "[" * 600 + "]" * 600
    assert "".join(indenting.indented(json.loads(text)).decode().split()) == text


@pytest.mark.parametrize("count", [0, 1, 3])
async def test_every_form_has_the_bytes_of_a_list_made_at_once(serve, count):
    texts = {"lines": "one\n- 0\n\n", "long": "a word " * 30}
    documents = [
        {
            "kind": INFO.kind,
            "apiVersion": INFO.api_version,
            "metadata": {"name": f"p{number}", "namespace": "n0", "annotations": texts, "labels": texts},
            "trafficStats": {"packets": 10 + number},
        }
        for number in range(count)
    ]

    class AtOnce(FunctionEndpoint):
        async def list(self, ctx):
            return render.plain_list(ctx, INFO, documents)

    async def listing(ctx, namespace):
        return iter(documents)

    answers = []
    for kind in (FunctionEndpoint, AtOnce):
        server = bare_server()
        server.register(kind(INFO, Functions(list=listing)))
        session, found = await serve(server), {}
        for accept, query in [
            (media + form, query) for media in MEDIA for form in FORMS for query in QUERIES
        ]:
            async with session.get(PATH + query, headers={"Accept": accept}) as response:
                found[accept, query] = response.status, response.content_type, await response.read()
        answers.append(found)
    assert answers[0] == answers[1]
    assert [answers[0][media, ""][:2] for media in MEDIA] == [(200, media) for media in MEDIA]


async def test_policies_may_go_while_their_statistics_are_listed(serve, monkeypatch):
    monkeypatch.setattr(pace, "SLICE_SECONDS", 0)
    monkeypatch.setattr(pace, "SORTED_AT_ONCE", 16)
    statistics, server = Statistics(), bare_server()
    names = [f"p{number:03}" for number in range(200)]
    for name in reversed(names):
        statistics.kubernetes.exists("shop", name, name)
    for endpoint in stats.stats_endpoints(statistics):
        server.register(endpoint)
    look_up = statistics.kubernetes.get

    def get(namespace, name):
        if name == names[0]:  # in the next turn of the loop, if the list lets there be one
            asyncio.get_running_loop().call_soon(statistics.kubernetes.gone, "shop", names[-1])
        return look_up(namespace, name)

    monkeypatch.setattr(statistics.kubernetes, "get", get)
    async with (await serve(server)).get(PATH) as response:
        assert [item["metadata"]["name"] for item in (await response.json())["items"]] == names[:-1]
