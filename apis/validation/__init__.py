"""Validate objects as kube-apiserver does: formats, structural schemas and field errors."""
