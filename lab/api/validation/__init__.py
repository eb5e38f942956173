"""Validation with the same field paths and messages as kube-apiserver."""
