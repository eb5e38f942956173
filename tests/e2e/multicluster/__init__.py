"""Packet tests across a ClusterSet. test_clusterset.py collects the modules, so that they share one lab."""

import pkgutil

import pytest

pytest.register_assert_rewrite(*(f"{__name__}.{module.name}" for module in pkgutil.iter_modules(__path__)))
