"""The wire format of Node summaries."""

import zlib

import pytest

from agent.core.policies.objects import Kind
from agent.core.policies.stream import StreamError, WatchStream
from apis import envelope
from apis.controlplane import nodes
from apis.record import Media


def feed(message):
    stream = WatchStream(Kind, version="1")
    assert stream.feed(envelope.watch_frame("MODIFIED", envelope.wrap("v", nodes.PATCH_KIND, message))) == []
    return stream


def test_a_patch_carries_its_nodes_and_the_version_to_resume_from():
    changed, deleted = [b'{"a":1}', b'{"b":"\\n"}'], [b'{"c":3}']
    stream = feed(nodes.NodeSummariesPatch(changed, deleted).encode(Media.PROTOBUF, None, "7"))
    [update] = stream.take_node_updates()
    assert (list(map(bytes, update.nodes)), list(map(bytes, update.deleted))) == (changed, deleted)
    assert (update.complete, stream.version) == (False, "7")


@pytest.mark.parametrize(
    "data", [b"", b"[]", zlib.compress(b"{}"), zlib.compress(b"[{}"), zlib.compress(b"[%200d]" % 1)]
)
def test_an_invalid_or_oversized_list_ends_the_stream(data, monkeypatch):
    monkeypatch.setattr(nodes, "MAX_BYTES", 100)
    with pytest.raises(StreamError, match="Node summaries are invalid or too large"):
        feed(envelope.field(2, data) + envelope.field(3, zlib.compress(b"[]")))
