"""Compare two sets of cluster objects, for ``antctl what-if`` and for LocalChangeReviews.

two models ─┬▶ grouping ─▶ listing: the whole difference ────────────┬▶ report, with findings about policies
            └▶ outside: the difference for peers outside a Namespace ─┘
"""
