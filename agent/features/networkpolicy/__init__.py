"""Start network policy enforcement (``agent.core.policies``) and export its metrics."""
