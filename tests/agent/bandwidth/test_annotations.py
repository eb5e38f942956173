"""The bandwidth annotations have the units and the range that container runtimes accept."""

from __future__ import annotations

import json

import pytest

from agent.datapath.openflow.codec import messages
from agent.features.bandwidth import flows
from agent.features.bandwidth.annotations import EGRESS, INGRESS, AnnotatedPod, Limits, read_pod


def read(annotations: dict[str, str] | None, **spec: object) -> AnnotatedPod | None:
    return read_pod(json.dumps({"metadata": {"uid": "u", "annotations": annotations}, "spec": spec}).encode())


@pytest.mark.parametrize(
    ("text", "rate"),
    [("1k", 1000), ("1000", 1000), ("1.5M", 1_500_000), ("1Mi", 2**20), ("1e9", 10**9), ("1P", 10**15)],
)
def test_a_quantity_is_bits_per_second(text: str, rate: int) -> None:
    pod = read({EGRESS: text})
    assert (pod.limits(Limits(5000, 5000)), pod.problems) == (Limits(0, rate), ())


@pytest.mark.parametrize("text", ["", "0", "999", "-1M", "1.1P", "1K", "10Mbps", " 1M", "1e999", "9" * 9999])
def test_an_invalid_value_is_reported_and_lifts_no_limit(text: str) -> None:
    pod = read({INGRESS: text, EGRESS: "2M"})
    assert pod.limits(Limits(5000, 5000)) == Limits(5000, 2_000_000)
    (problem,) = pod.problems
    assert INGRESS in problem
    assert len(problem) < 250


def test_pods_without_annotations_or_on_the_host_network_have_no_limit() -> None:
    assert read(None).limits(Limits()) == Limits()
    assert read({EGRESS: "wrong"}, hostNetwork=True) is None


def test_a_mirror_pod_describes_its_static_pod_but_not_a_namesake() -> None:
    pod = read({"kubernetes.io/config.hash": "hash"})
    assert [pod.has_uid(uid) for uid in ("u", "hash", "", "other")] == [True, True, True, False]


@pytest.mark.parametrize("rate", [10**3, 10**15])
def test_every_valid_rate_has_meters_that_pass_a_segmented_packet(rate: int) -> None:
    meters = list(flows.meters(65279, Limits(rate, rate)))
    assert len({meter.number for meter in meters}) == 2
    for meter in meters:
        assert messages.meter_mod(1, messages.METER_ADD, meter)
        assert 0 < meter.rate * 1000 <= rate
        assert meter.burst * 1000 > 8 * 65536
