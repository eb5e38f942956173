"""``antctl what-if``: which connections a change would open or close, before it is made.

cluster, or --from ──▶ state ──────────────┐
                         ▼                 ├▶ computation.whatif, here or in the controller ─▶ printing
repository ─▶ manifests ─▶ apply ─▶ state ─┘
"""
