"""ConnectionReviews and LocalConnectionReviews: whether a connection passes, and why.

question ─▶ routing ─┬▶ forwarding ───────────────┬▶ paths ─▶ verdicts ─▶ status
                     └▶ balancing ─▶ forwarding ──┘              └▶ redaction, for one Namespace

``forwarding`` and ``balancing`` model the agent's datapath. tests/e2e/test_answers.py compares them with
real packets.
"""
