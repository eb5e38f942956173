"""Manifests that a lab applies, in file name order, before its controller and agents start."""
