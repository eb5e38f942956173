"""Packet tests across a ClusterSet. Each test_*.py file collects modules, so that they share one lab."""

import pkgutil

import pytest

pytest.register_assert_rewrite(*(f"{__name__}.{module.name}" for module in pkgutil.iter_modules(__path__)))
