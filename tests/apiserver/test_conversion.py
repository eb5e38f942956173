"""The envelope of conversion webhooks: what everybody may send, in bounded time and memory."""

from __future__ import annotations

import functools
import json
import os
import threading
import tracemalloc
from typing import Any

import aiohttp
import pytest

from apis.gojson import syntax
from apiserver import conversion
from apiserver.conversion import Conversion
from apiserver.parsing.bodylimits import MAX_BODY
from apiserver.webhooks.conversionreview import convert_review
from apiserver.webhooks.workerprocess import run_in_subprocess
from tests.apiserver.conftest import Serve, bare_server
from tests.apiserver.webhooks.work import MIB, rename, tell_where

JSON = {"Content-Type": "application/json"}
YAML = {"Content-Type": "application/yaml"}


def review(*objects: str, uid: str = '"u"') -> bytes:
    request = f'{{"uid":{uid},"desiredAPIVersion":"g/v2","objects":[{",".join(objects)}]}}'
    return (
        f'{{"kind":"ConversionReview","apiVersion":"apiextensions.k8s.io/v1","request":{request}}}'
    ).encode()


async def convert(
    serve: Serve, body: bytes, headers: dict[str, str] | None = None
) -> tuple[int, str, dict[str, Any]]:
    server = bare_server()
    Conversion(server).path("/convert/x", rename)
    session: aiohttp.ClientSession = await serve(server)
    async with session.post("/convert/x", data=body, headers=headers or JSON) as answer:
        text = await answer.text()
        decoded = json.loads(text) if answer.content_type == "application/json" else {}
        return answer.status, text, decoded.get("response") or {}


@pytest.mark.parametrize(
    ("values", "place"),
    [(10, "loop"), (conversion.MANY + 10, "thread"), (conversion.VERY_MANY + 10, "process")],
)
async def test_what_is_full_of_small_values_is_kept_from_the_event_loop(
    serve: Serve, values: int, place: str
) -> None:
    server = bare_server()
    Conversion(server).path("/convert/x", tell_where)
    session = await serve(server)
    body = review(f'{{"apiVersion":"g/v1","a":[{",".join("1" * values)}]}}')
    assert len(body) < conversion.LARGE
    async with session.post("/convert/x", data=body, headers=JSON) as answer:
        [found] = (await answer.json())["response"]["convertedObjects"]
    here = (found["process"] == os.getpid(), found["thread"] == threading.get_ident())
    assert here == {"loop": (True, True), "thread": (True, False)}.get(place, (False, here[1]))


@pytest.mark.parametrize("filling", [0, 2 * conversion.LARGE, conversion.HUGE])
async def test_objects_are_converted_in_their_order(serve: Serve, filling: int) -> None:
    spec = "x" * filling
    _, _, response = await convert(
        serve, review(*(f'{{"apiVersion":"g/v1","n":{n},"spec":"{spec}"}}' for n in range(3)))
    )
    assert response["uid"] == "u"
    assert response["result"]["status"] == "Success"
    assert response["convertedObjects"] == [
        {"apiVersion": "g/v2", "n": n, "spec": spec, "renamed": True} for n in range(3)
    ]


@pytest.mark.parametrize(
    ("objects", "message"),
    [
        (("7",), "the objects of the review are not a list of objects"),
        (('{"apiVersion":"g/v2"}',), "conversion from a version to itself should not call the webhook: g/v2"),
        ((f'{{"a":"{"x" * MAX_BODY}"}}',), f"an object of the review is longer than {MAX_BODY} bytes"),
    ],
)
async def test_what_cannot_be_converted_fails_the_review(
    serve: Serve, objects: tuple[str, ...], message: str
) -> None:
    status, _, response = await convert(serve, review(*objects))
    assert status == 200
    assert response["result"] == {"metadata": {}, "status": "Failure", "message": message}


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (b"[]", "the review is no object"),
        (review()[:-1], "unexpected end of JSON input"),
        (review('{"a":tru}'), "json parse error"),
        (b'{"kind":"ConversionReview","apiVersion":"apiextensions.k8s.io/v1","request":7}', "has no request"),
        (b"[" * 100_000, "json parse error"),
        (b"[" * 2 * MIB, "json parse error"),
        (b'{"kind":"' + b"x" * 100_000 + b'"}', 'no kind "None" is registered'),
    ],
)
async def test_what_is_no_review_is_refused(serve: Serve, body: bytes, words: str) -> None:
    status, text, _ = await convert(serve, body)
    assert status == 400
    assert words in text.replace("&#34;", '"')


@pytest.mark.parametrize("headers", [YAML, JSON | {"Accept": "application/yaml"}])
async def test_yaml_is_for_short_reviews(serve: Serve, headers: dict[str, str]) -> None:
    status, _, _ = await convert(serve, review('{"apiVersion":"g/v1"}'), headers)
    assert status == 200
    long = review(f'{{"a":"{"x" * conversion.MAX_YAML}"}}')
    status, text, _ = await convert(serve, long, headers)
    assert status == 413, text


def test_a_review_takes_little_more_memory_than_its_text() -> None:
    item = '{"apiVersion":"g/v1","a":[' + ",".join(['{"b":"cccccc"}'] * 2000) + "]}"
    body = review(*[item] * 400)
    tracemalloc.start()
    try:
        answer = convert_review(body, rename)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert answer.count(b'"renamed"') == 400
    assert peak < 4 * len(body)  # decoded as a whole it is many times as much


async def test_what_costs_too_much_is_refused(serve: Serve, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        conversion, "run_in_subprocess", functools.partial(run_in_subprocess, memory=100 * MIB)
    )
    status, text, _ = await convert(serve, review(*["{}"] * 2_000_000))
    assert status == 400
    assert "more time or memory than objects of its size can" in text


def test_long_texts_are_not_looked_through_for_what_is_wrong() -> None:
    assert syntax.problem(b"[" + b"1," * 10 + b"]") is not None
    assert syntax.problem(b"[" + b"1," * syntax.LONGEST + b"]") is None
