"""Check the minimum versions of the kernel, OVS and nft.

Older ones are rejected, because a missing nftables rule would give Pod traffic the wrong addresses. Kernel
versions are unreliable (Red Hat's 4.18 has much of 5.x), so sample rules are tested in a dry run.
"""

from __future__ import annotations

import asyncio
import os
import re
from contextlib import suppress

from agent.host import nft
from agent.host.mac_mark import MASK, carrier
from agent.host.nft import NftError, NftMissing, Table
from runtime import log
from runtime.errors import ConfigurationError

logger = log.get(__name__)

LINUX, OPEN_VSWITCH, NFT = (5, 2), (2, 17), (1, 0)

# One sample rule for each nftables feature that some kernel or nft versions lack.
_ALWAYS = """\
  chain outgoing {
    type nat hook postrouting priority srcnat - 1; policy accept;
    fib saddr type local accept
    meta mark and 0xff == 0x1 snat ip to 192.0.2.1 fully-random
    ip saddr 192.0.2.0/24 oifname != "lo" ip daddr != { 192.0.2.0/24 } masquerade
  }
  chain incoming {
    type nat hook prerouting priority dstnat - 1; policy accept;
    dnat ip to tcp dport map { 61000 : 192.0.2.1 . 80 }
  }
  chain forward {
    type filter hook forward priority filter; policy accept;
    rt ip nexthop != 192.0.2.0/24 drop
  }
"""
_EGRESS = f"""\
  chain ingress {{
    type filter hook ingress device "lo" priority filter; policy accept;
    meta mark set ether daddr map {{ {carrier(MASK)} : {MASK:#x} }} meta pkttype set host
  }}
"""


async def check_packet_filter(*, egress: bool) -> None:
    """Dry-run the required nftables features, and raise ConfigurationError if they are rejected. A missing
    nft is left for the components that need it to report.
    """
    trials = [Table("inet antrea-trial").check(_ALWAYS)]
    if egress:
        trials.append(Table("netdev antrea-trial").check(_EGRESS))
    try:
        for problem in await asyncio.gather(*trials, return_exceptions=True):  # nft mostly waits
            if problem is not None:
                raise problem
    except NftMissing:
        return
    except NftError as error:
        version = ""
        with suppress(NftError):
            version = await nft.version()
        raise ConfigurationError(refusal(os.uname().release, version, str(error))) from error
    except (OSError, TimeoutError) as error:
        logger.warning("Failed to check this Node's nftables support: %s", error)


def check_switch(version: str) -> None:
    """Raise ConfigurationError if OVS is too old. An unknown (empty) version is accepted."""
    if is_older(version, OPEN_VSWITCH):
        raise ConfigurationError(
            f"Open vSwitch {version} is too old: the agent needs {_text(OPEN_VSWITCH)} or newer."
        )


def is_older(version: str, oldest: tuple[int, int]) -> bool:
    """Return whether the first major.minor in ``version`` is below ``oldest``; False if it has none."""
    found = re.search(r"(\d+)\.(\d+)", version)
    return found is not None and (int(found[1]), int(found[2])) < oldest


def refusal(kernel: str, nft_version: str, said: str) -> str:
    """Return the error message for rejected nftables rules, naming the outdated component if known."""
    needed = f"the agent needs Linux {_text(LINUX)} and nft {_text(NFT)}, or newer"
    if is_older(kernel, LINUX):
        return f"Linux {kernel} is too old: {needed}. It refuses rules of the packet filter: {said}"
    if is_older(nft_version, NFT):
        return f"{nft_version} is too old: {needed}. Rules of the packet filter are refused: {said}"
    return f"Linux {kernel} refuses rules of the packet filter that the agent needs (nf_tables): {said}"


def _text(version: tuple[int, int]) -> str:
    return ".".join(map(str, version))
