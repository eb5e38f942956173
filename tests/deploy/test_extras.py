"""A feature whose optional library is missing names the extra that provides it."""

from __future__ import annotations

import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from aggregator import config, outputs
from apiserver.server import ApiServer
from lab.api.custom.expressions import Expressions, RuleInput
from runtime.errors import ConfigurationError
from tests.aggregator.sinks.servers import configured


def test_the_aggregator_loads_without_duckdb() -> None:
    script = "import sys; sys.modules['duckdb'] = None; import aggregator.main"
    subprocess.run([sys.executable, "-c", script], check=True)


async def test_only_the_store_and_parquet_need_duckdb(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "duckdb", None)
    with pytest.raises(ConfigurationError, match=r"flowStore\.enable needs DuckDB.*\[store\]"):
        outputs.store(config.AggregatorConfig(), ApiServer(title="test", version={}))
    with pytest.raises(ConfigurationError, match=r"Parquet needs DuckDB.*\[store\]"):
        configured(s3_uploader=config.S3Uploader(enable=True, bucket_name="b", record_format="Parquet"))
    assert configured(s3_uploader=config.S3Uploader(enable=True, bucket_name="b")).name == "s3Uploader"
    without_store = config.AggregatorConfig(flow_store=config.FlowStore(enable=False))
    assert outputs.store(without_store, ApiServer(title="test", version={})) is None


def test_no_cel_rule_passes_without_the_library(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "cel_expr_python.py").write_text("raise ModuleNotFoundError")
    monkeypatch.syspath_prepend(tmp_path)
    with closing(Expressions()) as engine:
        assert "pip install 'antrea-py[lab]'" in engine.compile(["true"])[0]
        assert "pip install 'antrea-py[lab]'" in engine.evaluate([RuleInput("true", "", {})])[0].result
