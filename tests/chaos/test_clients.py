"""An old client must get the same valid response as a new one."""

import pytest

from tests.chaos.clients import NO_RESPONSE, Result


@pytest.mark.parametrize(
    ("old", "new", "valid", "expected"),
    [
        ("green", "green", "green", True),
        ("blue", "green", "green", False),
        (NO_RESPONSE, "green", "green", False),
        ("blue", "blue", "green", False),
        (NO_RESPONSE, NO_RESPONSE, "green", False),
        (NO_RESPONSE, NO_RESPONSE, None, True),
        ("blue", NO_RESPONSE, None, False),
    ],
)
def test_clients_must_agree_with_each_other_and_with_the_objects(old, new, valid, expected):
    assert Result("client", old, new, valid).is_valid is expected
