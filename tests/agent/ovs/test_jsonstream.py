"""OVSDB's messages, in whatever pieces they arrive."""

import json

import ovs.json
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.datapath.ovs import jsonstream

TEXT = st.text('{}[]"\\ aä\n')
VALUES = st.recursive(
    TEXT | st.integers(), lambda inner: st.lists(inner) | st.dictionaries(TEXT, inner), max_leaves=5
)


@settings(deadline=None)
@given(st.lists(st.dictionaries(TEXT, VALUES, max_size=3), max_size=3), st.integers(1, 40))
def test_messages_come_out_as_they_went_in(messages, size):
    stream, parser, found = "\n".join(map(json.dumps, messages)), jsonstream.MessageParser(), []
    while stream:
        stream = stream[parser.feed(stream[:size]) :]
        if parser.is_done():
            found.append(parser.finish())
            parser = jsonstream.MessageParser()
    assert found == messages


@pytest.mark.parametrize("rubbish", ["{no}", "HTTP/1.1 400"])
def test_the_library_hears_of_rubbish_and_still_reads_other_values(rubbish):
    jsonstream.install()
    parser = ovs.json.Parser()
    parser.feed(rubbish)
    assert parser.is_done()
    assert isinstance(parser.finish(), str)
    assert ovs.json.from_string("[1]") == [1]
