"""The oldest kernel, Open vSwitch and nft with which the agent works. Older ones are refused in a sentence:
without one of the rules of the packet filter, pods would be seen with addresses that are not theirs.

A kernel's number does not say what it can do (Red Hat's 4.18 has much of 5.x), so the rules are tried, which
changes nothing.
"""

from __future__ import annotations

import asyncio
import os
import re

from agent.egress.crossing import MASK, carrier
from agent.nodes import nft
from agent.nodes.nft import NftError, NftMissing, Table
from runtime import log
from runtime.errors import ConfigurationError

logger = log.get(__name__)

LINUX, OPEN_VSWITCH, NFT = (5, 2), (2, 17), (1, 0)

# One rule for each thing that not every kernel or nft can do.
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
    """Raises ConfigurationError where rules are refused. Without nft nothing can be tried; whoever has rules
    says then what is lost."""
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
        raise ConfigurationError(refusal(os.uname().release, await nft.version(), str(error))) from error
    except (OSError, TimeoutError) as error:
        logger.warning("What the packet filter of this node can do is not known: %s", error)


def check_switch(version: str) -> None:
    """Raises ConfigurationError. A version that is not known (empty) is no reason."""
    if is_older(version, OPEN_VSWITCH):
        raise ConfigurationError(
            f"Open vSwitch {version} is too old: the agent needs {_text(OPEN_VSWITCH)} or newer."
        )


def is_older(version: str, oldest: tuple[int, int]) -> bool:
    """A version as programs and distributions write it; what has none in it is not older."""
    found = re.search(r"(\d+)\.(\d+)", version)
    return found is not None and (int(found[1]), int(found[2])) < oldest


def refusal(kernel: str, nft_version: str, said: str) -> str:
    """What is too old, as far as the versions tell."""
    needed = f"the agent needs Linux {_text(LINUX)} and nft {_text(NFT)}, or newer"
    if is_older(kernel, LINUX):
        return f"Linux {kernel} is too old: {needed}. It refuses rules of the packet filter: {said}"
    if is_older(nft_version, NFT):
        return f"{nft_version} is too old: {needed}. Rules of the packet filter are refused: {said}"
    return f"Linux {kernel} refuses rules of the packet filter that the agent needs (nf_tables): {said}"


def _text(version: tuple[int, int]) -> str:
    return ".".join(map(str, version))
