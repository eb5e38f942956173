"""Check that the kernel, OVS and nft can do what the settings need.

Kernel versions are unreliable (Red Hat's 4.18 has much of 5.x), so each ability is tested in a dry run.
"""

from __future__ import annotations

import asyncio
import errno
import os
import re
import socket
from collections.abc import Collection

from agent.config import Settings
from agent.core.nodes.abilities import (
    EGRESS,
    FIB,
    INET,
    POD_NETWORK,
    Ability,
    Need,
    needs,
    optional_egress_needs,
)
from agent.host import netlink_framing as framing
from agent.host import nft
from agent.host.nft import NftCrashed, NftError, NftMissing, Table
from runtime import log
from runtime.errors import ConfigurationError

logger = log.get(__name__)

LINUX, OPEN_VSWITCH, NFT = (5, 2), (2, 17), (1, 0)

_UNSUPPORTED = re.compile(r"Error: .*(No such file or directory|not supported)|Protocol not supported")
_NEW_LINK, _LINK_NAME, _LINK_INFO, _LINK_KIND = 16, 3, 18, 1  # RTM_NEWLINK, IFLA_*


async def missing(settings: Settings) -> list[str]:
    """Return a message for each ability that the settings need and that is missing or cannot be tested.

    It needs NET_ADMIN and changes nothing, although the kernel may load modules.
    """
    try:
        return await _problems(list(needs(settings)))
    except (NftError, OSError) as error:
        return [_untested(error)]


async def check_kernel(settings: Settings) -> None:
    """Raise ConfigurationError if the agent cannot start, and log what its other features lack."""
    await _require([need for need in needs(settings) if need.essential])
    try:
        await _require([need for need in needs(settings) if not need.essential])
    except ConfigurationError as error:
        logger.error("%s", error)


async def missing_for_egress(settings: Settings) -> str:
    """Return what the kernel lacks for Egress with noEncap, or an empty string."""
    try:
        await _require(list(optional_egress_needs(settings)))
    except ConfigurationError as error:
        return str(error)
    return ""


async def check_packet_filter(*, egress: bool) -> None:
    """Like ``check_kernel``, for only the Pod network and optionally Egress."""
    await _require([POD_NETWORK, EGRESS] if egress else [POD_NETWORK])


async def has_fib() -> bool:
    """Return whether rules can use nftables' fib. If that is unknown, the rules without it are safe."""
    try:
        reason = await _try(FIB)
    except (NftError, OSError) as error:
        reason = str(error)
    if reason:
        logger.info(
            "Without nftables fib (%s), only the gateway's and the Node's IPs bypass ingress policies: %s",
            FIB.options,
            reason,
        )
    return not reason


async def _require(wanted: Collection[Need]) -> None:
    try:
        if problems := await _problems(wanted):
            raise ConfigurationError(" ".join(problems))
    except NftMissing:
        return  # the components that need nft report this
    except NftError as error:
        raise ConfigurationError(_untested(error)) from error
    except OSError as error:
        logger.warning("%s", _untested(error))


def _untested(error: Exception) -> str:
    remedy = "Install a newer nft" if isinstance(error, NftCrashed) else "Check that nft runs with NET_ADMIN"
    return f"The kernel's abilities could not be tested: {error}. {remedy}."


async def _problems(wanted: Collection[Need]) -> list[str]:
    """Raises NftError or OSError if a trial has no result."""
    abilities = list(dict.fromkeys(ability for need in wanted for ability in need.abilities))
    results = await asyncio.gather(*map(_try, abilities), return_exceptions=True)  # nft mostly waits
    refused = {}
    for ability, result in zip(abilities, results, strict=True):
        if isinstance(result, BaseException):
            raise result
        if result:
            refused[ability] = result
    if not refused:
        return []
    kernel, version = os.uname().release, await nft.version()
    if is_older(version, NFT) or (is_older(kernel, LINUX) and refused.keys() & POD_NETWORK.abilities):
        return [refusal(kernel, version, next(iter(refused.values())))]
    for reason in refused.values():
        if not _UNSUPPORTED.search(reason):
            raise NftError(reason)
    return [
        f"Linux {kernel} lacks {ability.name} ({ability.options}), which {need.feature} needs: "
        f"use a kernel that has this{need.alternative and ', or '}{need.alternative}."
        for ability in ([INET] if INET in refused else refused)  # the other samples depend on it
        for need in wanted
        if ability in need.abilities
    ]


async def _try(ability: Ability) -> str:
    """Return why the sample was rejected, or an empty string. Raises NftCrashed, NftMissing, OSError."""
    if not ability.family:
        return "" if await asyncio.to_thread(_has_link_type, ability.sample) else "Error: not supported"
    try:
        await Table(f"{ability.family} antrea-trial").check(ability.sample)
    except (NftCrashed, NftMissing):
        raise
    except NftError as error:
        return str(error)
    return ""


def _has_link_type(kind: str) -> bool:
    """Request a link with an invalid name. The kernel looks for the type before it rejects the name."""
    request = bytes(16) + framing.attribute(_LINK_NAME, b"/\0")  # after an empty struct ifinfomsg
    request += framing.attribute(_LINK_INFO, framing.attribute(_LINK_KIND, f"{kind}\0".encode()))
    with framing.open_socket(socket.NETLINK_ROUTE) as sock:
        sock.send(framing.message(_NEW_LINK, framing.REQUEST | framing.ACK | framing.CREATE, 1, request))
        code = framing.error_code(sock.recv(4096))
    if code not in (errno.EINVAL, errno.EOPNOTSUPP):
        raise OSError(code, os.strerror(code))
    return code == errno.EINVAL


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
