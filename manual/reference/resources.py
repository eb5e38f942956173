"""Write one page for each custom resource, with a section for each distinct object in its schema."""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import chain

from manual.reference.markdown import anchor, page, table, text
from openapi.definitions import DEFINITIONS, multicluster
from openapi.definitions.resource import Definition, Version
from openapi.definitions.schema import Schema
from openapi.definitions.shapes import LABEL_VALUE

SOURCE = "openapi/definitions"
KINDS = sorted(chain(DEFINITIONS, *multicluster.DEFINITIONS.values()), key=lambda each: each.kind)
# The page with examples for each kind.
GUIDES = {
    "tasks/policies": ("ClusterNetworkPolicy", "NetworkPolicy", "Tier", "ClusterGroup", "Group"),
    "tasks/egress": ("Egress", "ExternalIPPool"),
    "tasks/ip-pools": ("IPPool",),
    "tasks/external-nodes": ("ExternalNode", "ExternalEntity"),
    "tasks/traceflow": ("Traceflow",),
    "tasks/traffic-control": ("TrafficControl",),
    "tasks/packetcapture": ("PacketCapture",),
    "tasks/bgp": ("BGPPolicy",),
    "tasks/node-latency": ("NodeLatencyMonitor",),
    "tasks/flow-export": ("FlowExporterDestination",),
    "tasks/secondary-networks": ("AntreaNodeConfig",),
    "tasks/multicluster": ("ClusterSet", "MemberClusterAnnounce"),
    "tasks/multicluster-gateways": ("Gateway", "ClusterInfoImport"),
    "tasks/multicluster-policies": ("ResourceExport", "ResourceImport", "LabelIdentity"),
    "tasks/multicluster-services": ("ServiceExport", "ServiceImport"),
    "operations/supportbundles": ("SupportBundleCollection",),
}
SELECTOR = "LabelSelector"
REQUIRED = "**required**"
MIN_SHARED = 4  # fewer fields are easier to read twice than to look up
FORMATS = {"cidr": "CIDR", "byte": "base64 string", "date-time": "timestamp", "duration": "duration"}
BOUNDS = {
    "Range": ("minimum", "maximum"),
    "Length": ("minLength", "maxLength"),
    "Entries": ("minItems", "maxItems"),
    "Number of fields to set": ("minProperties", "maxProperties"),
}


def pages() -> dict[str, str]:
    specs = {
        _shape(spec): each for each in KINDS if (spec := _versions(each)[0].schema["properties"].get("spec"))
    }
    return {"resources/README.md": _index()} | {
        f"resources/{_file(each)}": _Page(each, specs).render() for each in KINDS
    }


def _index() -> str:
    blocks = [
        "Each page lists the fields of one kind. A field is optional unless it is marked as required. "
        "Headings are field paths, as in `kubectl explain acnp.spec.ingress.from`.",
        "The multi-cluster kinds are [installed separately](../../tasks/multicluster.md). "
        "For the policy kinds that Kubernetes defines, see [Network policies](../../tasks/policies.md).",
    ]
    for group in sorted({each.group for each in KINDS}):
        rows = [
            (f"[{each.kind}]({_file(each)})", text(_summary(each).split(". ")[0].rstrip(".") + "."))
            for each in KINDS
            if each.group == group
        ]
        blocks += [f"## {group}", table(("Kind", "Purpose"), rows)]
    return page("Custom resources", SOURCE, *blocks)


@dataclass
class _Section:
    """An object's fields. ``uses`` has its description at each path where it occurs."""

    heading: str
    schema: Schema
    uses: dict[str, str] = field(default_factory=dict)
    rows: list[tuple[str, str]] = field(default_factory=list)

    def blocks(self, earlier: list[_Section]) -> Iterator[str]:
        """Yield the Markdown. If an earlier section has many of the same optional fields, link to it."""
        yield f"## {self.heading}"
        first, *others = self.uses
        if self.heading == SELECTOR:
            yield "Selects objects by their labels. An empty selector, `{}`, selects all."
        else:
            if len(set(self.uses.values())) == 1:
                yield text(self.uses[first])
            if others:
                yield f"Also used for {', '.join(map(_code, others))}."
        yield "\n".join(f"- {rule}" for rule in _constraints(self.schema))
        rows = self.rows
        for other in earlier:
            shared = [row for row in rows if row in other.rows and REQUIRED not in row[0]]
            if len(shared) >= MIN_SHARED:
                names = ", ".join(label.split()[0] for label, _ in shared)
                yield f"Fields as in [{other.heading}](#{anchor(other.heading)}): {names}."
                rows = [row for row in rows if row not in shared]
                break
        if rows:
            yield table(("Field", "Description"), rows)


class _Page:
    """The page of one kind. ``specs`` has all kinds by the shape of their spec, to link to embedded ones."""

    def __init__(self, definition: Definition, specs: dict[str, Definition]) -> None:
        self._definition = definition
        self._specs = specs
        self._sections: dict[str, _Section] = {}

    def render(self) -> str:
        kind = self._definition
        stored, *others = _versions(kind)
        top = self._rows(stored.schema, "")
        facts = [f"apiVersion: `{kind.group}/{stored.name}`"]
        for version in others:
            fields = "the same fields"
            if version.schema != stored.schema:
                fields = f"[different fields]({self._link(version.schema, version.name)})"
            state = "Deprecated version" if version.deprecation else "Other version"
            facts.append(f"{state}: `{version.name}`, with {fields}")
        facts += [
            f"Scope: {'Namespaced' if kind.namespaced else 'Cluster'}",
            f"Resource: `{kind.plural}`",
            f"Short names: {', '.join(map(_code, kind.short)) or 'none'}",
            *(f"[Guide](../../{guide}.md)" for guide, kinds in GUIDES.items() if kind.kind in kinds),
        ]
        sections = sorted(self._sections.values(), key=lambda each: each.heading.startswith(SELECTOR))
        return page(
            kind.kind,
            SOURCE,
            text(_summary(kind)),
            "\n".join(f"- {fact}" for fact in facts),
            table(("Field", "Description"), top),
            *(block for index, each in enumerate(sections) for block in each.blocks(sections[:index])),
        )

    def _rows(self, schema: Schema, prefix: str) -> list[tuple[str, str]]:
        rows = []
        for name, value in schema["properties"].items():
            if prefix + name == "metadata":  # Kubernetes allows no description there
                continue
            required = f", {REQUIRED}" if name in schema.get("required", ()) else ""
            # The constraints of an object with fields are in its own section.
            parts = (value, value.get("items", {}), value.get("additionalProperties", {}))
            rules = [rule for part in parts if "properties" not in part for rule in _constraints(part)]
            label = f"`{name}` ({self._type(value, prefix + name)}{required})"
            rows.append((label, " ".join([text(value["description"]), *rules])))
        return rows

    def _type(self, schema: Schema, path: str) -> str:
        if "items" in schema:
            return f"{self._type(schema['items'], path)} list"
        if "additionalProperties" in schema:
            return f"{self._type(schema['additionalProperties'], path)} map"
        if "matchLabels" in schema.get("properties", ()):
            return f"[{SELECTOR}]({self._link(schema, SELECTOR)})"
        if "properties" in schema:
            return f"[object]({self._link(schema, path)})"
        if schema.get("x-kubernetes-int-or-string"):
            return "integer or string"
        if {"format": "ipv4"} in schema.get("oneOf", ()):
            return "IP address"
        return FORMATS.get(schema.get("format", ""), str(schema["type"]))

    def _link(self, schema: Schema, path: str) -> str:
        """Return the link to an object's section, and add the section if its shape is new."""
        shape = _shape(schema)
        if (owner := self._specs.get(shape, self._definition)) is not self._definition:
            return f"{_file(owner)}#spec"
        section = self._sections.setdefault(shape, _Section(path, schema))
        section.uses[path] = schema["description"]
        section.rows = section.rows or self._rows(schema, f"{path}.")
        return f"#{anchor(section.heading)}"


def _constraints(schema: Schema) -> Iterator[str]:
    if "default" in schema:
        yield f"Default: {_code(schema['default'])}."
    if "enum" in schema:
        yield f"Values: {', '.join(map(_code, schema['enum']))}."
    for label, keys in BOUNDS.items():
        low, high = (str(schema.get(key, "")).removesuffix(".0") for key in keys)
        if low and high:
            yield f"{label}: exactly {low}." if low == high else f"{label}: {low} to {high}."
        elif low or high:
            yield f"{label}: at least {low}." if low else f"{label}: at most {high}."
    if pattern := schema.get("pattern"):
        yield (
            "Each value must be a valid label value." if pattern == LABEL_VALUE else f"Pattern: `{pattern}`."
        )
    for key, count in (("oneOf", "exactly"), ("anyOf", "at least")):
        if key in schema and "properties" in schema:
            choices = "; ".join(map(_alternative, schema[key]))
            yield f"Set {count} one of: {choices}." if len(schema[key]) > 1 else f"Set {choices}."
    for rule in schema.get("x-kubernetes-validations", ()):
        if rule["rule"] != "self == oldSelf":  # the description says so
            yield text(rule["message"].rstrip(".") + ".")


def _alternative(schema: Schema) -> str:
    if "anyOf" in schema:
        return " and/or ".join(map(_alternative, schema["anyOf"]))
    return " and ".join(map(_code, schema["required"]))


def _shape(schema: Schema) -> str:
    return json.dumps(schema | {"description": ""}, sort_keys=True)


def _versions(definition: Definition) -> list[Version]:
    """Return the served versions, the stored one first."""
    return sorted(definition.versions, key=lambda version: not version.storage)


def _summary(definition: Definition) -> str:
    return str(_versions(definition)[0].schema["description"])


def _file(definition: Definition) -> str:
    return f"{definition.kind.lower()}.md"


def _code(value: object) -> str:
    return f"`{value if isinstance(value, str) else json.dumps(value)}`"
