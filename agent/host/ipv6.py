"""Enable IPv6 on a network device before it gets an IPv6 address.

Administrators and container runtimes may set ``disable_ipv6`` for all new devices. The kernel then rejects
the address with only "Permission denied".
"""

from __future__ import annotations

from pathlib import Path


def switch_on(*devices: str) -> None:
    """Enable IPv6 on devices in the calling thread's network namespace. Raises a descriptive OSError."""
    for device in devices:
        path = Path("/proc/sys/net/ipv6/conf", device, "disable_ipv6")
        try:
            if path.read_text().strip() != "0":
                path.write_text("0")
        except FileNotFoundError as error:
            raise OSError(
                error.errno,
                f"{device} cannot have an IPv6 address: the kernel has IPv6 switched off "
                "(ipv6.disable=1 on its command line?)",
            ) from error
        except OSError as error:
            raise OSError(
                error.errno, f"IPv6 cannot be switched on for {device}: {path}: {error.strerror}"
            ) from error
