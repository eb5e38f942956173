"""The deprecated OVSDB parser still works, and leaves the library's parser in place."""

import json

import ovs.json
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

with pytest.deprecated_call(match="use ovs.json"):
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


def test_install_leaves_the_library_unchanged():
    parser = ovs.json.Parser
    jsonstream.install()
    assert ovs.json.Parser is parser
