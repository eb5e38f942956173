"""Start the controller that maintains flows and routes to other Nodes (``agent.core.nodes``)."""
