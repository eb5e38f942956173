"""The releases whose programs must keep working, oldest first."""

from tests.support import release

RELEASES = {
    "caef2da": release.FIRST,
    "0.1.0": release.V0_1_0,
    "0.2.0": release.V0_2_0,
    "b2f23669": release.AFTER_0_2_0,
}
