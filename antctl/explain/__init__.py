"""``antctl explain``: print the verdict for a connection, with the rules and flows that decide it.

`antctl.connections` ─▶ the controller's review ─▶ remote (other clusters), flows (of agents) ─▶ printing
With --from: `antctl.connections.resolving` ─▶ offline (paths) ─▶ local (verdicts) ─▶ printing
"""
