"""The releases and this version read each other's records and stores. 0.2.0 has no domain names."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from msgspec.structs import replace

from apis.flow import protobuf
from apis.flow.query import FlowQuery
from tests.aggregator.store.shop import NOW, flow, put
from tests.aggregator.store.test_file import store_in
from tests.support import release

pytestmark = pytest.mark.skipif(
    bool(release.why_not(release.V0_2_0) or release.why_not(release.AFTER_0_2_0)), reason=release.NO_HISTORY
)

STORE_AND_ENCODE = f"""
import pathlib, sys, msgspec
from aggregator.store.database import Database
from apis.flow import protobuf
[flow] = protobuf.decode(bytes.fromhex(sys.argv[2]))
database = Database(pathlib.Path(sys.argv[1]), 1 << 30, 3600)
database.append([msgspec.json.encode(flow)], {NOW})
database.close()
print(protobuf.encode([flow], 0, 0).hex())
"""


@pytest.mark.parametrize("writers", [("old", "new"), ("new", "old", "new")], ids=["upgrade", "rollback"])
@pytest.mark.parametrize(
    ("commit", "kept"), [(release.V0_2_0, ""), (release.AFTER_0_2_0, "db.test")], ids=["0.2.0", "after-0.2.0"]
)
async def test_no_record_is_lost_between_versions(
    tmp_path: Path, writers: tuple[str, ...], commit: str, kept: str
) -> None:
    old = release.Installation(tmp_path / "old", release.source(commit))
    store, named = store_in(tmp_path), flow(destination_domain_name="db.test")
    for writer in writers:
        if writer == "new":
            await put(store, named)
            store.close()
        else:
            arguments = STORE_AND_ENCODE, str(store.path), protobuf.encode([named], 0, 0).hex()
            encoded = await asyncio.to_thread(old.run, "python", "-Pc", *arguments)
            assert protobuf.decode(bytes.fromhex(encoded)) == [replace(named, destination_domain_name=kept)]
    names = [each.destination_domain_name for _, each in reversed((await store.ask(FlowQuery())).rows)]
    assert names == ["db.test" if writer == "new" else kept for writer in writers]
