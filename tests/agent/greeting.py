"""An agent with a feature that no other file knows, as ``antrea-agent`` otherwise: see test_feature.py."""

from __future__ import annotations

from prometheus_client import Gauge

from agent import features
from agent.feature import Feature
from agent.localapi.answers import Query
from agent.pipeline import tables as t
from agent.pipeline.cookies import Category
from agent.shared import Agent


class Greeting(Feature):
    gates = ("TrafficControl",)  # borrowed, so that the test needs no gate of its own

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        build = agent.switch.programmer.builder(Category.DEFAULT)
        agent.switch.programmer.want("greeting", [build.flow(t.OUTPUT, 7)])  # priority 7, and no action: drop
        self.answers = {"/greeting": self.greet}
        self.figures = [Gauge("greetings", "Words of welcome.", registry=None)]

    async def greet(self, query: Query) -> str:
        return f"hello {query.get('name', 'stranger')}"

    @classmethod
    async def tidy(cls, agent: Agent) -> None:
        (agent.settings.run_dir / "greeting").unlink(missing_ok=True)


if __name__ == "__main__":
    features.FEATURES = (*features.FEATURES, Greeting)
    from agent.main import main

    main()
