"""LocalChangeReviews: what-if for users who may read only one Namespace.

request ─▶ scheduler ─▶ reviews: list the inputs ─▶ worker, in a subprocess ─▶ computation.whatif.local
"""
