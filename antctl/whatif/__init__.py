"""``antctl what-if``: which connections a change would open or close, before it is made.

`antctl.repository` ─▶ state ──────────┐
                         ▼             ├▶ computation.whatif, here or in the controller ─▶ printing
             change ─▶ apply ─▶ state ─┘
"""
