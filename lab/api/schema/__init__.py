"""Schemas of built-in kinds (`*.types`), used for decoding, merging by list keys and OpenAPI."""
