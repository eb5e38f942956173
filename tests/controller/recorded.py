"""A controller whose stores hold what the recorded controller's held, and the requests that were put to that.

The recording (tests/data/protocol) is of Antrea v2.7.0. What its stores held is read out of its own answers:
the objects are not computed here. Only questions about Pods are answered by a computation, from the
Kubernetes objects of the recorded cluster. Everything else is what antrea-controller registers.
"""

from __future__ import annotations

import base64
import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import yaml
from yarl import URL

from apis.controlplane import v1beta2
from apis.envelope import unwrap
from apis.meta import v1 as meta
from apis.record import Change, Media
from apiserver.auth import User
from apiserver.authentication import StaticTokens
from apiserver.listener import Listener
from apiserver.stores import Stores
from client.endpoint import Endpoint
from computation.graph import Graph
from controller.assembly import register_features
from controller.config import ControllerConfig, Environment, Settings
from controller.core.api.resources import StatsCodec
from controller.core.context import Controller
from controller.core.status.realization import Realization
from controller.features.networkpolicy.feature import NetworkPolicy
from controller.features.statistics.counters import Statistics
from controller.features.statistics.feature import NetworkPolicyStats
from controller.registry import FEATURES
from runtime.features import FeatureGates
from runtime.tasks import Supervisor
from tests.computation.harness import upsert

DATA = Path(__file__).parents[1] / "data" / "protocol"

Case = dict[str, Any]

KINDS = {
    "addressgroups": "AddressGroup",
    "appliedtogroups": "AppliedToGroup",
    "networkpolicies": "NetworkPolicy",
    "egressgroups": "EgressGroup",
}


def load(name: str) -> list[Case]:
    cases: list[Case] = json.loads((DATA / f"{name}.json").read_text())
    return cases


REQUESTS, WATCHES, DISCOVERY = load("requests"), load("watches"), load("discovery")


class RecordedObject:
    """An object as it was recorded, on node-1."""

    namespace = ""
    labels: Mapping[str, str] = {}
    has_views = False
    span = frozenset({"node-1"})

    def __init__(self, kind: str, document: dict[str, Any]) -> None:
        self.kind = kind
        self.name = document["metadata"]["name"]
        self.uid = document["metadata"]["uid"]
        self._document = {key: value for key, value in document.items() if key not in ("kind", "apiVersion")}

    def encode(self, media: Media, view: str | None, version: str) -> bytes:
        return self._encoded(media, self._document, version)

    def tombstone(self, media: Media, version: str) -> bytes:
        return self._encoded(media, {"metadata": self._document["metadata"]}, version)

    def _encoded(self, media: Media, document: dict[str, Any], version: str) -> bytes:
        metadata = document["metadata"] | ({"resourceVersion": version} if version else {})
        document = {**document, "metadata": metadata}
        if media is Media.PROTOBUF:
            return v1beta2.encode_message(self.kind, document)
        return json.dumps(document, separators=(",", ":")).encode()


def objects() -> dict[str, list[dict[str, Any]]]:
    """By resource, everything that some recorded answer shows."""
    found: dict[str, dict[str, dict[str, Any]]] = {plural: {} for plural in KINDS}
    for case in [*REQUESTS, *WATCHES]:
        response = case["response"]
        shown = [event["object"] for event in response.get("events", ()) if event["type"] == "ADDED"]
        answer = response.get("json") or (
            yaml.load(response["text"], yaml.CSafeLoader) if _is_yaml(response) else None
        )
        if isinstance(answer, dict) and str(answer.get("kind", "")).endswith("List"):
            kind = answer["kind"].removesuffix("List")
            shown += [{"kind": kind, **item} for item in answer.get("items", ())]
        for item in shown:
            for plural, kind in KINDS.items():
                if item.get("kind") == kind:
                    found[plural][item["metadata"]["name"]] = item
    # Nobody asked for AppliedToGroups; the policies name them.
    names = {name for policy in found["networkpolicies"].values() for name in policy["appliedToGroups"]}
    found["appliedtogroups"] = {
        name: {"kind": "AppliedToGroup", "metadata": {"name": name, "uid": name}} for name in sorted(names)
    }
    return {plural: list(items.values()) for plural, items in found.items()}


def _is_yaml(response: dict[str, Any]) -> bool:
    return bool(response.get("headers", {}).get("Content-Type") == "application/yaml")


class Recorded:
    """The running controller. ``admin`` of every request that is not anonymous has a token."""

    def __init__(
        self, url: str, graph: Graph, stores: Stores, statistics: Statistics, realization: Realization
    ) -> None:
        self.url = url
        self.stores = stores
        self.graph = graph
        self.statistics = statistics
        self.realization = realization
        self.session = aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=60))

    def ask(self, request: Case) -> Any:
        """The answer to a recorded request, to be used with ``async with``."""
        headers = dict(request.get("headers") or {})
        body = request.get("body")
        if isinstance(body, dict):
            body = base64.b64decode(body["base64"])
        skip = () if "Content-Type" in headers else ("Content-Type",)
        if "User-Agent" not in headers:
            skip += ("User-Agent",)
        url = URL(self.url + request["path"], encoded=True)
        return self.session.request(
            request["method"], url, headers=headers, data=body, skip_auto_headers=skip
        )


@asynccontextmanager
async def controller(
    *, with_objects: bool = True, with_stats: bool = True, native: bool = False
) -> AsyncIterator[Recorded]:
    """``native``: questions about Pods and groups are answered with Antrea's own policies and groups as
    well."""
    supervisor = Supervisor()
    settings = Settings(
        ControllerConfig(), FeatureGates("C", {"NetworkPolicyStats": with_stats}), (), "a test"
    )
    whole = Controller(
        supervisor,
        settings,
        Environment("kube-system", "antrea-controller-0", "n0"),
        Endpoint("http://127.0.0.1:1"),  # nobody is there: defaults are answered
    )
    register_features(whole, FEATURES)
    whole.pump.synced.set()
    server, graph = whole.server, whole.graph
    server.authenticators = [StaticTokens({"secret": User("admin", ("system:masters",))})]
    server.health.add("shutdown", lambda: None, live=False)
    counted, policies = whole.find(NetworkPolicyStats), whole.find(NetworkPolicy)
    assert counted is not None
    assert policies is not None
    statistics, realization = counted.statistics, policies.realization
    if with_objects:
        for plural, documents in objects().items():
            changes = [
                Change(plural, None, RecordedObject(KINDS[plural], document)) for document in documents
            ]
            server.stores.publish(changes)
        statistics.kubernetes.exists("a", "np", "2fa92e40-08f0-4019-a2c6-56567ba13e81")
        statistics.antrea.exists("a", "annp", "1f434a10-a69b-4477-86d1-068fde2aaa2f")
        statistics.cluster.exists("", "acnp", "1d78909c-23ae-4428-b086-ae40c650eeb9")
        for document in load("inputs") + (load("native") if native else []):
            upsert(graph, document)
        list(graph.flush())
    listener = Listener(server)
    _, port = await listener.listen("127.0.0.1", 0)
    running = Recorded(f"http://127.0.0.1:{port}", graph, server.stores, statistics, realization)
    yield running
    await running.session.close()
    await listener.close(grace=0.2)
    await supervisor.close()


def decoded(body: bytes) -> Any:
    """A protobuf body as JSON data."""
    enveloped = unwrap(body)
    if enveloped.kind in ("Status", "PartialObjectMetadata", "PartialObjectMetadataList"):
        document = meta.decode_kind(enveloped.kind, enveloped.raw)
    elif enveloped.api_version.startswith("stats."):
        document = StatsCodec().decode(enveloped.kind, enveloped.raw)
    else:
        document = v1beta2.decode_message(enveloped.kind, enveloped.raw)
    return {"kind": enveloped.kind, "apiVersion": enveloped.api_version, **document}
