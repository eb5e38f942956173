"""Keep antctl from applying its CRDs and roles to another version's daemons. Checks raise CommandError."""

from __future__ import annotations

import re
from collections.abc import Mapping

from antctl.api.controller import CONTROLLER_INFO
from antctl.errors import CommandError
from antctl.install.existing import Existing
from antctl.kube.client import CONFIG, Kube, Object, annotation
from runtime.version import VERSION

# On the ConfigMap, from which a rollback with an antctl that records no version removes it.
ANNOTATION = "antrea.io/installed-version"
_FLAG = "--allow-version-mismatch"


def installed(kube: Kube, existing: Existing) -> str:
    """Return the recorded version, or else the one that the controller reports, or an empty string."""
    if CONFIG not in existing:
        return ""
    recorded = annotation(existing[CONFIG], ANNOTATION)
    return recorded or str(kube.get(CONTROLLER_INFO).get("version", "")).partition("+antrea-py.")[2]


def check_installed(version: str, *, names_image: bool, has_flag: bool = True) -> None:
    """``has_flag`` says whether the command accepts --allow-version-mismatch."""
    found = f"the cluster runs antrea-py {version}, and this is antctl {VERSION}"
    if _sort_key(version) > _sort_key(VERSION):
        other = f", or downgrade with --image IMAGE {_FLAG}" if has_flag else ""
        raise CommandError(f"{found}. Use antctl {version}{other}.")
    if version not in ("", VERSION) and not names_image:
        other = f"upgrade with --image IMAGE, or add {_FLAG}" if has_flag else "or upgrade with --image IMAGE"
        raise CommandError(f"{found}. Use antctl {version}, {other}.")


def check_image(image: str, reports: Mapping[str, Object], *, has_flag: bool = True) -> None:
    for node, report in reports.items():
        if (version := report.get("version")) != VERSION:
            found = f"antrea-py {version}" if version else "an earlier build of antrea-py"
            other = f", or add {_FLAG}" if has_flag else ""
            raise CommandError(
                f"the image {image} on {node} has {found}, and this is antctl {VERSION}. "
                f"Nothing was changed. Use an image and an antctl of the same version{other}."
            )


def _sort_key(version: str) -> tuple[list[int], bool, list[int]]:
    """X.Y.Z.devN precedes X.Y.Z."""
    numbers = [int(number) for number in re.findall(r"\d{1,9}", version)]
    return numbers[:3], ".dev" not in version, numbers[3:]
