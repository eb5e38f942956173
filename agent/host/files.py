"""The location of Antrea's CNI configuration on the host."""

from __future__ import annotations

CONFIGURATIONS = "etc/cni/net.d"  # below the host's root
CONFLIST = "10-antrea.conflist"
