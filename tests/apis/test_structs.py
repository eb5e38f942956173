"""Which structs may do without msgspec's ``__setattr__``."""

import msgspec
import pytest

from apis.structs import plain_stores


def test_fields_can_be_set_and_no_others():
    one = plain_stores(msgspec.defstruct("Count", [("packets", int)], gc=False))(1)
    one.packets += 1
    assert msgspec.json.encode(one) == b'{"packets":2}'
    with pytest.raises(AttributeError):
        one.octets = 1


@pytest.mark.parametrize("options", [{}, {"gc": False, "frozen": True}])
def test_a_struct_that_is_collected_or_frozen_is_refused(options):
    with pytest.raises(TypeError, match="Count needs msgspec's __setattr__"):
        plain_stores(msgspec.defstruct("Count", [("packets", int)], **options))
