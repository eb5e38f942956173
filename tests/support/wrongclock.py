"""A wall clock that is ahead, for the code that issues and checks certificates."""

from contextlib import contextmanager
from datetime import datetime, timedelta

import pytest


class _Ahead(datetime):
    @classmethod
    def now(cls, tz=None):
        return datetime.now(tz) + timedelta(hours=8)


@contextmanager
def clock_ahead():
    with pytest.MonkeyPatch.context() as patch:
        for module in ("apiserver.issuing", "apiserver.certificates"):
            patch.setattr(f"{module}.datetime", _Ahead)
        yield
