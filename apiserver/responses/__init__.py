"""Render responses in the negotiated format. Large encodings are built incrementally and shared."""
