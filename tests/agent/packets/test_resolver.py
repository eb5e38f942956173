"""Names that rules name are asked for without any pod, and again when their addresses end."""

from __future__ import annotations

import asyncio
import ipaddress
import socket

import pytest

from agent.core.packets import resolver
from agent.core.packets.resolver import Resolver
from agent.core.policies.fqdn_cache import FQDNCache
from agent.net import dns
from tests.agent.packets import dnsserver
from tests.support.virtualtime import sleep_until
from tests.support.waiting import eventually

ip = ipaddress.ip_address


@pytest.mark.usefixtures("virtual_time")
async def test_selected_name_is_resolved_again_when_its_ttl_ends() -> None:
    zone = {"www.example.com": ["192.0.2.1", "2001:db8::1"], "long.example.com": ["192.0.2.2"]}
    server = dnsserver.Server(zone, frozenset({"long.example.com"}))
    port = await server.open("127.0.0.1")
    names = FQDNCache()

    def learn(answer: dns.Answer) -> None:
        names.learn(answer.name, answer.addresses, answer.version)

    running = asyncio.create_task(Resolver(names, learn, ("127.0.0.1", port), frozenset((4, 6))).run())
    try:
        names.select("rule", ["WWW.example.com", "long.example.com", "gone.example.com", "*.example.com"])
        await eventually(lambda: len(names.addresses(["*.example.com"])) == 3)
        assert names.addresses(["www.example.com"]) == {ip("192.0.2.1"), ip("2001:db8::1")}
        zone["www.example.com"] = ["192.0.2.9"]
        await sleep_until(dnsserver.TTL - 0.1)
        assert ip("192.0.2.9") not in names.addresses(["www.example.com"])
        await sleep_until(dnsserver.TTL + 0.1)
        assert names.addresses(["www.example.com"]) == {ip("192.0.2.9")}
    finally:
        running.cancel()
        server.close()


async def test_restored_names_are_resolved_before_their_ttls_end() -> None:
    """Pods may have received other addresses while no agent ran."""
    server = dnsserver.Server({"exact.test": ["192.0.2.2"], "www.example.com": ["192.0.2.3"]})
    port = await server.open("127.0.0.1")
    names, patterns = FQDNCache(), ["exact.test", "*.example.com"]
    names.select("rule", patterns)
    for name in server.zone:
        names.restore(name, {ip("192.0.2.1"): 3600})

    def learn(answer: dns.Answer) -> None:
        names.learn(answer.name, answer.addresses, answer.version)

    running = asyncio.create_task(Resolver(names, learn, ("127.0.0.1", port), frozenset((4,))).run())
    try:
        await eventually(lambda: names.addresses(patterns), equals={ip(f"192.0.2.{n}") for n in (1, 2, 3)})
        assert all(end > names.expiries().now for _, _, end in names.ends()), "they are not due again"
    finally:
        running.cancel()
        server.close()


@pytest.mark.usefixtures("virtual_time")
async def test_unanswered_names_delay_an_exact_name_by_one_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pods choose which names a wildcard brings in, and who answers for them."""
    server = dnsserver.Server({"www.example.com": ["192.0.2.1"]})
    port = await server.open("127.0.0.1")
    silent = socket.socket(type=socket.SOCK_DGRAM)
    silent.bind(("127.0.0.1", 0))
    by_udp = resolver._by_udp
    monkeypatch.setattr(
        resolver,
        "_by_udp",
        lambda address, question: by_udp(
            silent.getsockname() if b"silent" in question else address, question
        ),
    )
    names = FQDNCache()
    names.select("wildcard", ["*.silent.test"])
    for number in range(500):
        names.learn(f"{number}.silent.test", {ip("192.0.2.9"): 0})

    def learn(answer: dns.Answer) -> None:
        names.learn(answer.name, answer.addresses, answer.version)

    running = asyncio.create_task(Resolver(names, learn, ("127.0.0.1", port), frozenset((4,))).run())
    try:
        await asyncio.sleep(0)
        names.select("rule", ["www.example.com"])
        await sleep_until(resolver.TIMEOUT + resolver.SHORTEST + 0.1)
        assert names.addresses(["www.example.com"])
    finally:
        running.cancel()
        server.close()
        silent.close()


@pytest.mark.usefixtures("virtual_time")
async def test_expired_address_of_unused_family_causes_one_query() -> None:
    """Pods ask for both families, whichever they have. ``clock.test`` is asked for in every round."""
    server = dnsserver.Server({"www.example.com": ["192.0.2.1"], "clock.test": ["192.0.2.2"]})
    port = await server.open("127.0.0.1")
    names = FQDNCache()
    names.select("rule", ["www.example.com", "clock.test"])
    names.learn("www.example.com", {ip("192.0.2.1"): 3600}, 4)
    names.learn("www.example.com", {ip("2001:db8::1"): 0}, 6)
    answered: list[str] = []

    def learn(answer: dns.Answer) -> None:
        if answer.addresses:
            answered.append(answer.name)
        if answer.name != "clock.test":
            names.learn(answer.name, answer.addresses, answer.version)

    running = asyncio.create_task(Resolver(names, learn, ("127.0.0.1", port), frozenset((4,))).run())
    try:
        await eventually(lambda: answered.count("clock.test") > 3)
        assert answered.count("www.example.com") == 1
        assert names.addresses(["www.example.com"]) == {ip("192.0.2.1")}
    finally:
        running.cancel()
        server.close()


@pytest.mark.usefixtures("virtual_time")
async def test_invalid_name_does_not_stop_resolver() -> None:
    names = FQDNCache()
    names.select("rule", ["a..b", "localhost"])
    learned: list[dns.Answer] = []
    running = asyncio.create_task(Resolver(names, learned.append, None, frozenset((4,))).run())
    await eventually(lambda: running.done() or len(learned) > 1)
    assert {answer.name for answer in learned} == {"localhost"}
    assert running.cancel()


@pytest.mark.parametrize(
    "override,expected",
    [
        ("10.0.0.1", ("10.0.0.1", 53)),
        ("10.0.0.1:5353", ("10.0.0.1", 5353)),
        ("fd00::1", ("fd00::1", 53)),
        ("[fd00::1]:5353", ("fd00::1", 5353)),
        ("dns.test", ("dns.test", 53)),
        ("", ("10.96.0.10", 53)),
    ],
)
def test_the_server(override: str, expected: tuple[str, int], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBE_DNS_SERVICE_HOST", "10.96.0.10")
    monkeypatch.setenv("KUBE_DNS_SERVICE_PORT", "53")
    assert resolver.server(override) == expected
