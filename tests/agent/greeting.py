"""An agent with a feature that no other file knows, as ``antrea-agent`` otherwise: see test_feature.py."""

from __future__ import annotations

from prometheus_client import Gauge

from agent import registry
from agent.core.api.handlers import Query
from agent.core.context import Agent
from agent.core.feature import Feature
from agent.datapath.pipeline import tables as t
from agent.datapath.pipeline.cookies import Category


class Greeting(Feature):
    gates = ("NFTablesHostNetworkMode",)  # borrowed, so that the test needs no gate of its own

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        build = agent.switch.programmer.builder(Category.DEFAULT)
        agent.switch.programmer.set_flows(
            "greeting", [build.flow(t.OUTPUT, 7)]
        )  # priority 7, and no action: drop
        self.api_handlers = {"/greeting": self.greet}
        self.metric_collectors = [Gauge("greetings", "Words of welcome.", registry=None)]

    async def greet(self, query: Query) -> str:
        return f"hello {query.get('name', 'stranger')}"

    @classmethod
    async def clean_up_disabled(cls, agent: Agent) -> None:
        (agent.settings.run_dir / "greeting").unlink(missing_ok=True)


if __name__ == "__main__":
    registry.FEATURES = (*registry.FEATURES, Greeting)
    from agent.main import main

    main()
