"""Decide whether policies allow a connection, and why, for one connection or a whole cluster.

    encoded policies ─▶ rules ─┐
    endpoints ─▶ ends ─────────┴▶ deciding ─┬▶ explaining: one connection, with every rule evaluated
                                            └▶ comparing: what a change opens and closes

The engine matches each rule against a set of peers at once (`ends.Match`). One connection is a set of one.
"""
