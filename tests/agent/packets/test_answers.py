"""A DNS answer reaches the pod after the rules that it concerns are in the datapath, and not before."""

from __future__ import annotations

import asyncio
import ipaddress

import pytest
from msgspec.structs import replace

from agent.core.packets.dns_interceptor import DNSInterceptor
from agent.datapath.openflow.codec import messages as m
from agent.datapath.pipeline.packet_in_flows import DNS_BYPASSED, always_holds_dns
from agent.net import dns
from agent.net.model import Action, Direction, L7Protocol, PolicyReference, PolicyRule
from tests.agent.packets.dnsserver import record, reply
from tests.agent.packets.events import packet_in, ping, tcp, udp
from tests.support.virtualtime import sleep_until
from tests.support.waiting import eventually

pytestmark = pytest.mark.usefixtures("virtual_time")

ANSWER = reply("www.example.com", [record(b"\xc0\x0c", 1, bytes((192, 0, 2, 1)))])
ADDRESSES = {ipaddress.ip_address("192.0.2.1"): 60}


class Agent:
    """What a DNSAnswers has around it: rules that take their time, a switch that takes packets."""

    def __init__(self) -> None:
        self.learned: list[dns.Answer] = []
        self.resumed: list[bytes] = []
        self.realized = asyncio.Event()
        self.answers = DNSInterceptor(self.learned.append, self.wait, self.send)
        self.running = asyncio.create_task(self.answers.run())

    async def wait(self, timeout: float) -> bool:
        try:
            await asyncio.wait_for(self.realized.wait(), timeout)
        except TimeoutError:
            return False
        return True

    def send(self, message: object) -> bool:
        self.resumed.append(message(0)[16:])  # type: ignore[operator]
        return True

    def receive(self, frame: bytes, mark: bytes) -> None:
        self.answers.handle(replace(packet_in(frame, {}), properties=mark))

    async def wait_for_answers(self, count: int) -> list[bytes]:
        await eventually(lambda: len(self.resumed) + self.answers.dropped >= count, interval=0)
        return self.resumed


@pytest.fixture
async def agent() -> object:
    agent = Agent()
    yield agent
    agent.running.cancel()


async def test_a_response_that_bypassed_the_agent_is_learned_and_not_sent_again(agent: Agent) -> None:
    agent.realized.set()
    for frame in (udp("10.0.0.9", 53, "10.0.0.2", 4000, ANSWER), tcp("10.0.0.9", 53, "10.0.0.2", 4000), b"?"):
        agent.answers.handle(replace(packet_in(frame, {}), userdata=DNS_BYPASSED))
    assert [answer.addresses for answer in agent.learned] == [ADDRESSES]
    agent.receive(udp("10.0.0.9", 53, "10.0.0.2", 4001, ANSWER), b"paused")
    assert await agent.wait_for_answers(1) == [b"paused"]


async def test_answers_wait_for_the_rules(agent: Agent) -> None:
    agent.receive(udp("10.0.0.9", 53, "10.0.0.2", 4000, ANSWER), b"one")
    agent.receive(udp("10.0.0.9", 53, "10.0.0.2", 4001, ANSWER), b"two")
    for _ in range(20):
        await asyncio.sleep(0)
    assert agent.resumed == []
    assert [(answer.name, answer.addresses) for answer in agent.learned] == [
        ("www.example.com", ADDRESSES)
    ] * 2
    agent.realized.set()
    assert await agent.wait_for_answers(2) == [b"one", b"two"]
    assert m.resume(0, b"one")[16:] == b"one"


async def test_what_is_no_answer_goes_on_at_once(agent: Agent) -> None:
    frames = [
        udp("10.0.0.9", 53, "10.0.0.2", 4000, b"noise"),
        tcp("10.0.0.9", 53, "10.0.0.2", 4000),
        ping("10.0.0.9", "10.0.0.2"),
        b"",
    ]
    for number, frame in enumerate(frames):
        agent.receive(frame, bytes((number,)))
    assert agent.resumed == [bytes((number,)) for number in range(4)]
    assert agent.learned == []


async def test_response_is_dropped_if_rules_are_not_realized_in_2_seconds(agent: Agent) -> None:
    """The pod must not be told of an address that it cannot reach yet: it would not ask again."""
    agent.receive(udp("10.0.0.9", 53, "10.0.0.2", 4000, ANSWER), b"lost")
    await sleep_until(1.99)
    assert agent.answers.dropped == 0
    await sleep_until(2.01)
    assert (agent.resumed, agent.answers.dropped) == ([], 1)


async def test_the_start_of_a_response_counts_on_a_connection_that_is_older_than_the_agent(
    agent: Agent,
) -> None:
    segment = tcp("10.0.0.9", 53, "10.0.0.2", 4000)
    data = (len(ANSWER) + 500).to_bytes(2, "big") + ANSWER
    whole = (
        segment[:16] + (40 + len(data)).to_bytes(2, "big") + segment[18:47] + b"\x10" + segment[48:] + data
    )
    agent.realized.set()
    agent.receive(whole, b"first")
    assert await agent.wait_for_answers(1) == [b"first"]
    assert agent.learned[0].addresses == ADDRESSES


@pytest.mark.parametrize("staged", [False, True])
@pytest.mark.parametrize("layer7", [(), (L7Protocol("tls"),)])
@pytest.mark.parametrize("action", list(Action))
def test_only_an_enforced_rule_that_can_deny_needs_the_agent(action, layer7, staged) -> None:
    policy = PolicyReference("AntreaNetworkPolicy", "ns", "p", "uid")
    rule = PolicyRule(
        "r", policy, Direction.EGRESS, frozenset(), frozenset(), action=action, layer7=layer7, staged=staged
    )
    only_allows = action is Action.ALLOW and not layer7
    assert always_holds_dns(rule) == (not staged and not only_allows)
