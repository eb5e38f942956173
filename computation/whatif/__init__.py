"""Compare two sets of cluster objects, for ``antctl what-if`` and for LocalChangeReviews.

objects ─▶ snapshot ─┬▶ report: connections between known Pods, and findings about the changed policies
objects ─▶ snapshot ─┴▶ outside: connections with unknown peers outside one Namespace
"""
