"""Compare a report with the oracle's verdicts before and after the change, for every pair of ends."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Iterator
from functools import cached_property
from ipaddress import ip_address
from random import Random

from tests.computation.differences import inventions, reports
from tests.computation.differences.changes import SERVICES, mappings
from tests.computation.differences.connections import (
    DOMAINS,
    ENTITY,
    EVERYTHING,
    NODE,
    OUTSIDE,
    POD,
    End,
    boundaries,
    example,
)
from tests.computation.differences.verdicts import TrafficOracle, with_request
from tests.computation.meanings import Manifest, entity_ips, node_ips, pod_ips

KINDS = {"Pod": POD, "Node": NODE, "ExternalEntity": ENTITY}
ADDRESSES_TRIED = 2  # for each object whose address is not known
OWN_NODE = "the Pod runs on that Node"
EXAMPLE = " (for example)"  # the labels in the condition are sufficient, but others may be too
SUMMARY = "one of many conditions"  # such an entry only has to include what changes


def _clauses(change: Manifest) -> list[str]:
    return [each for each in change.get("condition", "").removesuffix(EXAMPLE).split(" and ") if each]


def _widened(change: Manifest) -> Manifest:
    kept = (each for each in _clauses(change) if not re.search(f"'s (label|ServiceAccount)|{SUMMARY}", each))
    return {**change, "condition": " and ".join(kept)}


def _is_same(source: End, destination: End) -> bool:
    return source[:3] == destination[:3] and not inventions.is_invented(source.name)


def _ips(manifest: Manifest) -> list[str]:
    if manifest["kind"] == "Node":
        return sorted({*node_ips(manifest), *(each["address"] for each in manifest["status"]["addresses"])})
    return pod_ips(manifest) if manifest["kind"] == "Pod" else entity_ips(manifest)


class Check:
    """Besides the known objects, it tries those that the report names or, if it is empty, invented Pods."""

    def __init__(
        self, before: list[Manifest], after: list[Manifest], changes: list[Manifest], seed: int
    ) -> None:
        self.random = Random(seed)
        self.changes = json.loads(inventions.plain_namespaces(json.dumps(changes)))
        self.has_examples = any(EXAMPLE in each.get("condition", "") for each in changes)
        if changes:
            names = [name for each in changes for name in each["sources"] + each["destinations"]]
            names += inventions.required_names((before, after))
            self.invented = list(inventions.named(names, self.random, self.has_examples))
        else:
            self.invented = list(inventions.for_unmatched_selectors((before, after), self.random))
        self.objects = before + after + self.invented
        self.old, self.new = (TrafficOracle(each + self.invented) for each in (before, after))

    def discrepancies(self) -> Iterator[str]:
        """Pods without addresses have IPv6 if a rule names it. An empty report must always hold for it."""
        yield from self._discrepancies(4)
        ips = [ip for pod in self.old.pods.values() for ip in pod_ips(pod)]
        named = self.old.names_ipv6 or self.new.names_ipv6
        if any(":" in each for each in ips) if ips else named or not self.changes:
            yield from self._discrepancies(6)

    def _discrepancies(self, version: int) -> Iterator[str]:
        sources = self._sources(version)
        destinations = [each for end in sources for each in self._ways_to(end)]
        exact = [each for each in self.changes if SUMMARY not in each.get("condition", "")]
        claimed = covered = self._reported(exact, version, sources, destinations)
        if self.has_examples or exact != self.changes:
            covered = self._reported(list(map(_widened, self.changes)), version, sources, destinations)
        old, new = (self._allowed(each, sources, destinations) for each in (self.old, self.new))
        for row, source in enumerate(sources):
            for column, (was, now, end) in enumerate(zip(old[row], new[row], destinations, strict=True)):
                if (was == now and (row, column) not in claimed) or _is_same(source, end):
                    continue
                for opens, actual in enumerate((was & ~now, now & ~was)):
                    missing, untrue = (
                        actual & ~covered[row, column][opens],
                        claimed[row, column][opens] & ~actual,
                    )
                    if missing or untrue:
                        yield (
                            f"{'missing' if missing else 'untrue'}: {'opens' if opens else 'closes'} "
                            f"{self._text(source)} -> {self._text(end)}, {example(missing or untrue)}"
                        )

    def _text(self, end: End) -> str:
        if not inventions.is_invented(end.name):
            return str(end)
        owners = (self._manifest(end), self.new.namespaces.get(end.namespace))
        return f"{end} {[each['metadata']['labels'] for each in owners if each]}"

    def _manifest(self, end: End) -> Manifest | None:
        return self.new.manifest(end) or self.old.manifest(end)

    def _is_own_pod(self, source: End, destination: End) -> bool:
        """Return whether a Node connects to one of its Pods. Pods of plain manifests are put on node-1."""
        if source.kind != NODE or destination.kind != POD or inventions.is_invented(destination.name):
            return False
        return self._manifest(destination)["spec"].get("nodeName", "node-1") == source.name

    # --- ends ---

    def _sources(self, version: int) -> list[End]:
        known = {
            (KINDS[each["kind"]], each["metadata"].get("namespace", ""), each["metadata"]["name"]): [
                ip_address(ip) for ip in _ips(each)
            ]
            for each in self.objects
            if each["kind"] in KINDS
        }
        taken = {address for each in known.values() for address in each}
        cidrs = {"0.0.0.0/0", "::/0", *re.findall(r'"([\da-f.:]+/\d+)"', json.dumps(self.objects))}
        free = [each for each in boundaries(cidrs) if each.version == version and each not in taken]
        return [End(OUTSIDE, "", "", each) for each in free] + [
            End(*key, address)
            for key, addresses in known.items()
            for address in addresses or self.random.sample(free, ADDRESSES_TRIED)
            if address.version == version
        ]

    @cached_property
    def _fields(self) -> set[str]:
        return {key for each in mappings(self.objects) for key in each}

    def _ways_to(self, end: End) -> Iterator[End]:
        yield end
        if end.kind == OUTSIDE and self._fields & {"fqdn", "domainNames"}:
            yield from (end._replace(domain=each) for each in DOMAINS)
        for service in (f"x/{name}" for name in SERVICES if "toServices" in self._fields):
            if self.old.is_endpoint(end, service) or self.new.is_endpoint(end, service):
                yield end._replace(service=service)

    # --- the two opinions, by source and destination ---

    def _allowed(self, oracle: TrafficOracle, sources: list[End], destinations: list[End]) -> list[list[int]]:
        subjects = {each[:3]: each for each in sources}
        egress, ingress = (
            {key: [oracle.admitted(direction, end, peer) for peer in peers] for key, end in subjects.items()}
            for direction, peers in (("Out", destinations), ("In", sources))
        )
        columns = [ingress[each[:3]] for each in destinations]
        for row, source in enumerate(sources):
            for key, end in subjects.items():
                if self._is_own_pod(source, end) and oracle.manifest(end):
                    ingress[key][row] = EVERYTHING
        return [
            [sent & received[row] for sent, received in zip(egress[source[:3]], columns, strict=True)]
            for row, source in enumerate(sources)
        ]

    def _reported(
        self, changes: list[Manifest], version: int, sources: list[End], destinations: list[End]
    ) -> dict[tuple[int, int], list[int]]:
        """Return the traffic that closes, and the traffic that opens."""
        found: dict[tuple[int, int], list[int]] = defaultdict(lambda: [0, 0])
        for change in (each for each in changes if f"IPv{version}" in each["ipFamilies"]):
            rows = [row for row, end in enumerate(sources) if self._listed(change, "source", end)]
            opens, own = reports.opens(change), OWN_NODE in _clauses(change)
            for column, end in enumerate(destinations):
                if traffic := self._listed(change, "destination", end):
                    traffic &= reports.traffic_of(change, self._manifest(end))
                    for row in rows:
                        if self._is_own_pod(sources[row], end) == own:
                            found[row, column][opens] |= traffic
        return found

    def _listed(self, change: Manifest, role: str, end: End) -> int:
        """Return the traffic of an end that meets the change's conditions; none if the end is not listed."""
        found = EVERYTHING if reports.lists(change[f"{role}s"], end) else 0
        for clause in _clauses(change) if found else ():
            if clause != OWN_NODE and clause.startswith("the source") == (role == "source"):
                subject, predicate = re.split(r" (?=is |matches |does not )", clause, maxsplit=1)
                found &= self._meets(end, subject.replace(role, "end"), predicate)
        return found

    def _meets(self, end: End, subject: str, predicate: str) -> int:
        match subject.split()[1:]:
            case ["request"]:
                traffic = with_request(re.split("match(?:es)? ", predicate)[1])
                return traffic if predicate.startswith("matches") else ~traffic
            case ["port's", "name"]:
                unnamed = reports.text_meets("", predicate)
                others = [
                    each for each in self.new.ports(end) if reports.text_meets(each[1], predicate) != unnamed
                ]
                traffic = sum(reports.parse_traffic(f"{protocol} {port}") for port, _, protocol in others)
                return ~traffic if unnamed else traffic
            case ["end's", "address"]:
                return EVERYTHING * reports.address_meets(end.address, predicate)
            case ["domain", "name"]:
                value = end.domain
            case ["Service"]:
                value = end.service
            case ["end's", "ServiceAccount"]:
                value = self._manifest(end)["spec"]["serviceAccountName"]
            case ["end's", "label", key]:
                value = self._manifest(end)["metadata"]["labels"].get(key, "")
            case ["end", "Namespace's", "label", key]:
                value = self.new.namespaces[end.namespace]["metadata"]["labels"].get(key, "")
            case _:
                raise AssertionError(f"unknown condition: {subject} {predicate}")
        return EVERYTHING * reports.text_meets(value, predicate)
