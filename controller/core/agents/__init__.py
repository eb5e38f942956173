"""Identify agents by their ServiceAccount tokens, and cache their access reviews."""
