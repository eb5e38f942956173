"""Compile a FlowQuery to SQL. User input reaches the database only as bound parameters."""

from __future__ import annotations

import ipaddress
import re

from duckdb import DuckDBPyConnection

from aggregator.redaction import OWNED_FIELDS
from aggregator.sinks.columnar import COLUMNS
from aggregator.store import filters
from apis.flow.domains import domain_pattern
from apis.flow.outcome import ANSWERED
from apis.flow.query import MAX_LIMIT, TOP, FlowQuery
from apis.flow.record import Flow, FlowType, PolicyType, RuleAction, column_name
from apis.flow.workloads import POD_SUFFIX

LONGEST_TEXT = 1024
LONGEST_SINCE = 10 * 366 * 86400
# Counting distinct connections takes memory. From this many records on, count first records instead.
EXACT = 1_000_000

_FIELDS = [name if name in COLUMNS else "0" for name in Flow.__struct_encode_fields__ if name != "outcome"]
_SIDES = {"ingress": "destination", "egress": "source"}
_ADDRESSES = {
    "source": ("sourceIP", "egressIP"),
    "destination": ("destinationIP", "destinationClusterIP", "destinationServiceIP"),
}
_COUNTS = ("packet", "octet", "reversePacket", "reverseOctet")
_ORDER = {"bytes": "octet + reverseOctet", "packets": "packet + reversePacket", "connections": "connections"}
# Records that agree in these are summed up. Grouping by their hash takes a tenth of the memory.
_TRAFFIC = ", ".join(
    [f"{side}NetworkPolicy{what}" for side in _SIDES for what in ("Name", "RuleName", "RuleAction")]
    + ["destinationTransportPort", "protocolIdentifier", "destinationServicePortName"]
    + ["egressName", "egressIP", "proxySnatIP", "destinationServicePort", "destinationDomainName"]
    + [f"nullif(nullif({filters.OUTCOME}, ''), '{ANSWERED}')"]  # UDP is one sum, with or without replies
)
_WORKLOAD = {end: f"regexp_replace({end}PodName, '{POD_SUFFIX}', '')" for end in _SIDES.values()}
_PODS = ", ".join(f"{end}PodNamespace, {end}PodName, {end}IP" for end in _SIDES.values())
_REPLICAS = ", ".join(
    f"{end}PodNamespace, {name}, if({end}PodLabels = '', {end}IP, {end}PodLabels), contains({end}IP, ':')"
    for end, name in _WORKLOAD.items()
)


class SQLQuery:
    """A FlowQuery compiled to SQL. Raises ValueError if it is invalid.

    ``after`` selects the oldest records past that sequence number. With ``redacted``, conditions do not match
    the fields that are hidden from the query's Namespace.
    """

    def __init__(
        self, query: FlowQuery, now: float, after: int | None = None, redacted: bool = False
    ) -> None:
        _check(query)
        self.limit = query.limit
        self._parameters: list[object] = []
        self._query, self._after = query, after
        conditions = [*self._conditions(now), f"sequence > {after or 0:d}"]
        table = self._redacted_table() if redacted else "flows"
        self._matching = f"FROM {table} WHERE " + " AND ".join(f"({each})" for each in conditions)

    def _redacted_table(self) -> str:
        namespace = self._value(self._query.namespace)
        columns = (
            f"if({column_name(owner)} IN ('', {namespace}), {column}, '{replacement}') AS {column}"
            for owner, fields in OWNED_FIELDS.items()
            for field, replacement in fields.items()
            if (column := column_name(field)) in COLUMNS
        )
        return f"(SELECT * REPLACE ({', '.join(columns)}) FROM flows)"

    def execute(self, database: DuckDBPyConnection) -> None:
        """Fetch up to one row more than the limit. A row is a sequence number and a FlowSum's fields."""
        if self._query.top:
            counting = f"SELECT count(*) < {EXACT} {self._matching}"
            sql = self._sums(exact=database.execute(counting, self._parameters).fetchall()[0][0])
        else:
            sql = self._records()
        database.execute(sql, self._parameters)

    def _records(self) -> str:
        order = "ORDER BY sequence" + (" DESC" if self._after is None else "")
        # In two steps, so that only the rows of the answer are read whole.
        chosen = f"SELECT sequence {self._matching} {order} LIMIT {self.limit + 1}"
        fields = ", ".join([*_FIELDS, filters.OUTCOME])
        return f"SELECT sequence, {fields} FROM flows WHERE sequence IN ({chosen}) {order}"

    def _sums(self, exact: bool) -> str:
        summed = {f"{count}{kind}Count": count for count in _COUNTS for kind in ("Total", "Delta")}
        summed |= {"flowStartSeconds": "began", "sourceTransportPort": "0"}
        summed |= {"httpVals": "''", "tcpState": "''"}
        pair = _REPLICAS if self._query.workloads else _PODS
        addresses = ", sourceIP, destinationIP" if self._query.workloads else ""
        if exact:
            connections = f"count(DISTINCT hash(flowStartSeconds, sourceTransportPort{addresses}))"
        else:
            connections = "greatest(1, count_if(packetDeltaCount = packetTotalCount))"
        order = f"ORDER BY {_ORDER[self._query.top]} DESC, newest DESC"
        return f"""
            SELECT sequence, {", ".join(summed.get(name, name) for name in _FIELDS)}, connections, reached
            FROM flows JOIN (
                SELECT max(sequence) AS newest, min(flowStartSeconds) AS began, {connections} AS connections,
                    max({filters.OUTCOME}) AS reached,
                    {", ".join(f"sum({count}DeltaCount) AS {count}" for count in _COUNTS)}
                {self._matching} GROUP BY hash({pair}, {_TRAFFIC}) {order} LIMIT {self.limit + 1}
            ) ON sequence = newest {order}"""

    def _value(self, value: object) -> str:
        self._parameters.append(value)
        return f"${len(self._parameters)}"

    def _conditions(self, now: float) -> list[str]:
        query, found = self._query, []
        if query.namespace:
            namespace = self._value(query.namespace)
            found.append(f"sourcePodNamespace = {namespace} OR destinationPodNamespace = {namespace}")
        if query.source:
            found.append(self._end("source", query.source))
        if query.destination:
            found.append(self._end("destination", query.destination))
        if query.denied:
            found.append(filters.DENIED)
        if query.allowed:
            found.append(f"NOT {filters.DENIED}")
        if query.policy:
            found.append(" OR ".join(f"({self._policy(side)})" for side in _SIDES))
        if query.egress:
            found.append(f"egressName = {self._value(query.egress)}")
        if query.since:
            found.append(f"received >= {int(now) - query.since}")
        if query.port:
            found.append(filters.any_of(query.port, filters.port))
        if query.protocol:
            found.append(filters.any_of(query.protocol, filters.protocol))
        if query.outcome:
            found.append(filters.any_of(query.outcome, filters.outcome))
        if query.labels:
            found.append(filters.selector(query.labels, self._value))
        if query.exclude:
            found.append(f"NOT ({filters.any_of(query.exclude, self._excluded)})")
        return found

    def _excluded(self, text: str) -> str:
        if text.lower() == "dns":
            return filters.port("53")
        if filters.PORT.fullmatch(text):
            return filters.port(text)
        if text.lower() in filters.PROTOCOL_NUMBERS:
            return filters.protocol(text)
        if text != "outside" and not re.search("[/.:*]", text):
            raise ValueError(
                f"cannot exclude {text!r}: use dns, a port, a protocol, "
                "NAMESPACE/POD, NAMESPACE/*, a domain name or an address"
            )
        ends = ("destination",) if re.match(r"(service|svc)/.*/|\*\.", text) else _SIDES.values()
        return " OR ".join(f"({self._end(end, text)})" for end in ends)

    def _policy(self, side: str) -> str:
        namespace, name = self._query.named_policy()
        stops = f"{side}NetworkPolicyRuleAction >= {RuleAction.DROP:d}"
        named = f"{side}NetworkPolicyName = {self._value(name)}"
        isolated = f"{side}NetworkPolicyType <= {PolicyType.NETWORK_POLICY:d} AND {stops}"
        if kind := self._query.policy_type():
            named += f" AND {side}NetworkPolicyType = {kind:d}"
        if namespace:
            place = self._value(namespace)
            named += f" AND {side}NetworkPolicyNamespace = {place}"
            isolated += f" AND {_SIDES[side]}PodNamespace = {place}"
        if self._query.denied:  # not what it allowed and the other end's policy stopped
            named += f" AND {stops}"
        return f"{named} OR {isolated}" if self._query.isolation else named

    def _end(self, end: str, text: str) -> str:
        if text == "outside":
            # A node's own connections come from its gateway, and have the type INTER_NODE.
            leaves = f" AND flowType IN (0, {FlowType.TO_EXTERNAL:d})" if end == "destination" else ""
            return f"{end}PodName = ''{leaves}"
        parts = text.split("/")
        if len(parts) == 3 and parts[0] in ("service", "svc") and end == "destination":
            names = "string_split(split_part(destinationServicePortName, ':', 1), '|')"  # NodePortLocal
            return f"list_contains({names}, {self._value('/'.join(parts[1:]))})"
        if len(parts) == 3 and parts[0] in ("workload", "deployment", "deploy"):
            named = f"{self._value(parts[2])} IN ({end}PodName, {_WORKLOAD[end]})"
            return f"{end}PodNamespace = {self._value(parts[1])} AND {named}"
        if text.count(":") == 1 or "]:" in text:
            raise ValueError(f"the {end} {text!r} cannot have a port: use the port filter")
        if end == "destination" and (domain := domain_pattern(text)):
            if domain.startswith("*"):
                return f"ends_with(destinationDomainName, {self._value(domain[1:])})"
            # The name of a Pod can have dots too.
            return f"destinationDomainName = {self._value(domain)} OR {self._pod(end, text)}"
        if ":" in text or ("." in parts[0] and parts[0].replace(".", "").isdigit()):
            return " OR ".join(f"({self._within(column, text)})" for column in _ADDRESSES[end])
        return self._pod(end, text)

    def _pod(self, end: str, text: str) -> str:
        parts = text.split("/")
        if len(parts) > 2 or not all(parts) or "*" in text[:-1]:
            raise ValueError(
                f"the {end} {text!r} is none of [NAMESPACE/]POD (* at the end for any rest), an address, "
                "a CIDR, outside, workload/NAMESPACE/NAME and, for a destination, service/NAMESPACE/NAME, "
                "DOMAIN or *.DOMAIN"
            )
        name = self._value(parts[-1].removesuffix("*"))
        pod = f"starts_with({end}PodName, {name})" if text.endswith("*") else f"{end}PodName = {name}"
        namespace = parts[0] if len(parts) == 2 else self._query.namespace
        return f"{pod} AND {end}PodNamespace " + (f"= {self._value(namespace)}" if namespace else "<> ''")

    def _within(self, column: str, cidr: str) -> str:
        network = ipaddress.ip_network(cidr, strict=False)
        first, last = network[0], network[-1]
        if first == last:
            return f"{column} = {self._value(str(first))}"
        if network.version == 4:
            octets = [
                r"\d+" if high - low == 255 else f"({'|'.join(map(str, range(low, high + 1)))})"
                for low, high in zip(first.packed, last.packed, strict=True)
            ]
            return f"regexp_full_match({column}, {self._value('[.]'.join(octets))})"
        whole = f"replace({column}, '::', repeat(':0', 9 - len(split({column}, ':'))) || ':')"
        digits = f"array_to_string([lpad(part, 4, '0') FOR part IN split({whole}, ':')], '')"
        return f"contains({column}, ':') AND {digits} BETWEEN '{int(first):032x}' AND '{int(last):032x}'"


def _check(query: FlowQuery) -> None:
    if not 0 < query.limit <= MAX_LIMIT:
        raise ValueError(f"limit must be from 1 to {MAX_LIMIT}")
    if not 0 <= query.since <= LONGEST_SINCE:
        raise ValueError("since must be from 0 seconds to ten years")
    if query.top and query.top not in TOP:
        raise ValueError(f"top must be one of {', '.join(TOP)}")
    for name in query.__struct_fields__:
        text = getattr(query, name)
        if isinstance(text, str) and (len(text) > LONGEST_TEXT or not text.isprintable()):
            raise ValueError(f"{name} must be at most {LONGEST_TEXT} printable characters")
    if not re.fullmatch("[a-z0-9-]*", query.namespace):
        raise ValueError(f"{query.namespace!r} is no Namespace: name one, in small letters, digits and -")
    if query.policy and not query.named_policy()[1]:
        raise ValueError(f"the policy {query.policy!r} has no name: write [NAMESPACE/]NAME")
