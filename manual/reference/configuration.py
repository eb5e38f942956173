"""The configuration reference, from the daemons' ``Section`` classes and the docstrings of their fields."""

from __future__ import annotations

import ast
import inspect
import json
from collections.abc import Iterator, Mapping
from functools import cache
from itertools import pairwise
from typing import Any, Literal, get_args, get_origin

import msgspec
import yaml

from agent.config import AgentConfig
from agent.config.secondarynetwork import OVSBridgeConfig, SecondaryNetwork
from aggregator.config import READ_ONCE, AggregatorConfig
from antctl.install.settings import FIXED_KEYS
from client.leaderelection.config import LeaderElection
from controller.config import ControllerConfig
from deploy.helm import generate as helm
from deploy.helm import values
from manual.reference.markdown import page
from multicluster.config import MultiClusterConfig
from runtime import configkeys
from runtime.config import Section, is_section, unwrap

_TYPES = {bool: "boolean", int: "integer", float: "number", str: "string", Literal: "string", dict: "map"}
# These fields are loaded as plain mappings, and decoded later.
_DECODED_AS: dict[tuple[type[Section], str], Any] = {
    (SecondaryNetwork, "ovs_bridges"): list[OVSBridgeConfig],
    (MultiClusterConfig, "leader_election"): LeaderElection,
}

_OVERVIEW = """\
| Keys of | Set one with |
| --- | --- |
| [antrea-agent](antrea-agent.md), [antrea-controller](antrea-controller.md) | \
[`antctl install --set KEY=VALUE`](../../get-started/install.md#configuration) |
| [flow-aggregator](flow-aggregator.md) | \
[`antctl set flow-aggregator KEY=VALUE`](../../tasks/flow-aggregator.md#change-a-setting) |
| [antrea-mc-controller](antrea-mc-controller.md) | \
[`antctl mc deploy ... --set KEY=VALUE`](../../tasks/multicluster.md#install-the-controllers) |

You can also use [Helm values](../../get-started/helm.md) or
[a kustomize overlay](../../get-started/install.md#change-a-setting). In a file, nest the parts of a dotted
name: `antreaProxy.proxyAll` becomes `antreaProxy: {proxyAll: true}`. `[]` in a name stands for an entry of a
list. [Feature gates](../feature-gates.md) have their own page.

## Values

- A duration is a string with a unit, such as `500ms`, `90s` or `2h`.
- `null` selects the default of any key but a [feature gate](../feature-gates.md). For the keys that upstream
  Antrea has, so do `""`, `0` and `[]`, unless the description gives them a meaning.
- Values mean the same as in Antrea v2.7, with the exceptions in [Compatibility](../compatibility.md).
- Most invalid values are startup errors. Some only cause a warning, so that they do not stop an upgrade.

## Unknown keys and keys without effect

An unknown key is ignored, so that an older version starts with a newer ConfigMap. Check the log after a
change: a warning names each unknown key and the nearest known one. In an entry of a list, and in
antrea-mc-controller, an unknown key is an error.

Keys marked **No effect** are accepted so that upstream's files work. They are logged once at startup."""


@cache
def _docstrings(shape: type) -> dict[str, str]:
    """Return the docstrings of a class's fields, including inherited ones. Python does not keep them."""
    if shape is Section:
        return {}
    found = dict(_docstrings(shape.__mro__[1]))
    for pair in pairwise(ast.iter_child_nodes(ast.parse(inspect.getsource(shape)).body[0])):
        match pair:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(text))):
                found[name] = " ".join(text.split()).replace("](docs/", "](../../")
    return found


def _type(kind: Any) -> str:
    if get_origin(kind) is list:
        return f"list of {_type(get_args(kind)[0])}s"
    return "object" if is_section(kind) else _TYPES[get_origin(kind) or kind]


def _entries(shape: type[Section], notes: Mapping[str, str], prefix: str = "") -> Iterator[str]:
    """Yield the blocks for a section's keys in alphabetical order, and then those for its subsections."""
    keys, descriptions = configkeys.keys(shape), _docstrings(shape)
    subsections: list[str] = []
    for field in sorted(msgspec.structs.fields(shape), key=lambda field: field.encode_name.lower()):
        path = prefix + field.encode_name
        if field.name not in descriptions:
            raise ValueError(f"{path} has no description: add a docstring to {shape.__name__}.{field.name}.")
        kind = _DECODED_AS.get((shape, field.name), unwrap(field.type)[0])
        description = f"{descriptions[field.name]} {notes.get(path, '')}".strip()
        if is_section(kind):
            subsections += [f"## {path}", description, *_entries(kind, notes, f"{path}.")]
            continue
        key = keys[field.encode_name]
        default = "unset" if key.default is None else f"`{json.dumps(key.default)}`"
        yield f"### {path}"
        yield f"Type: {_type(kind)}. Default: {default}." + (" **No effect.**" if key.inert else "")
        yield description
        for entry in filter(is_section, get_args(kind)):
            yield from _entries(entry, notes, f"{path}[].")
    yield from subsections


def _installer_notes(file: str) -> dict[str, str]:
    """Return notes for the keys that antctl does not set, or that have another name in the Helm chart."""
    chart = yaml.safe_load((helm.CHARTS / "antrea/values.yaml").read_text())
    names = {row["keys"].get(file): row["value"] for row in values.settings(chart, helm.FILES, ())}
    notes = dict.fromkeys(FIXED_KEYS, "`antctl install --set` cannot change this setting.")
    section = "agent" if file == helm.AGENT else "controller"
    for path, key in configkeys.keys(helm.FILES[file][0]).items():
        name = names.get(path, f"{section}.extraConfig.{path}")
        if name != path and not key.inert and path.partition(".")[0] not in FIXED_KEYS:
            notes[path] = f"Helm value: `{name}`."
    return notes


def pages() -> dict[str, str]:
    restart = "Changes apply after a restart."
    daemons: dict[str, tuple[type[Section], str, Mapping[str, str]]] = {
        "antrea-agent": (
            AgentConfig,
            f"`{helm.AGENT}` in the ConfigMap `antrea-config`. {restart}",
            _installer_notes(helm.AGENT),
        ),
        "antrea-controller": (
            ControllerConfig,
            f"`{helm.CONTROLLER}` in the ConfigMap `antrea-config`. {restart}",
            _installer_notes(helm.CONTROLLER),
        ),
        "flow-aggregator": (
            AggregatorConfig,
            "`flow-aggregator.conf` in the ConfigMap `flow-aggregator-configmap`. The aggregator reloads the "
            "file when it changes, unless it is invalid or a change requires a restart; the log says which.",
            dict.fromkeys(READ_ONCE, "A change requires a restart."),
        ),
        "antrea-mc-controller": (
            MultiClusterConfig,
            f"`controller_manager_config.yaml` in the ConfigMap `antrea-mc-controller-config`. {restart}",
            {},
        ),
    }
    return {"configuration/README.md": page("Configuration", __name__, _OVERVIEW)} | {
        f"configuration/{name}.md": page(
            f"{name} configuration",
            f"the docstrings in {shape.__module__}",
            f"These are the keys of {location} See [how to set a key](README.md).",
            "## Top-level keys",
            *_entries(shape, notes),
        )
        for name, (shape, location, notes) in daemons.items()
    }
