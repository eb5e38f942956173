"""SupportBundleCollections (Antrea v2.7): request bundles from agents and report the results.

SupportBundleCollection ─▶ span ─────────┐
Secret ──────────────────▶ credentials ──┼▶ record ─▶ store ─▶ agents of the span
                                         │                        │
status ◀──────── conditions ◀── collections ◀──────── reports ◀───┘
"""
