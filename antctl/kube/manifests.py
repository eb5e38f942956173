"""Load the kustomize directories that the package carries.

A *part* is one directory's own objects and patches, without its bases. Parts can be combined.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import jsonpatch
import yaml

from antctl.kube.client import Object, name_of, path_of
from antctl.kube.merge import merge
from runtime import userfiles

DEPLOY = Path(__file__).parents[2] / "deploy"
CRDS, BASE, FLOWS = "../openapi/crds", "base", "flow-aggregator"
HIGH_AVAILABILITY = "components/high-availability"
BGP_SPEAKER = "components/bgp-speaker"
EGRESS_AWS = "components/egress-aws"
NFT_OWNER = "components/nftables-owner"
STARTUP_TAINT = "components/startup-taint"
SURICATA = "components/suricata"
POD_RANGES = "components/pod-ranges"
NODE_IPAM, SECONDARY_NETWORK = "components/node-ipam", "components/secondary-network"
IPSEC, CERTIFICATES, WIREGUARD = "overlays/ipsec", "overlays/ipsec-certificates", "overlays/wireguard"
CHAINING, USERSPACE = "overlays/network-policy-only", "overlays/userspace-datapath"
# In the order of application: patches address containers by index, and USERSPACE removes one.
OPTIONAL = (
    HIGH_AVAILABILITY,
    POD_RANGES,
    NODE_IPAM,
    EGRESS_AWS,
    STARTUP_TAINT,
    SECONDARY_NETWORK,
    NFT_OWNER,
    SURICATA,
    BGP_SPEAKER,
    IPSEC,
    CERTIFICATES,
    WIREGUARD,
    CHAINING,
    USERSPACE,
    FLOWS,
)


def load(parts: Iterable[str]) -> dict[str, Object]:
    """Return the patched objects of the parts, by API path."""
    objects: dict[str, Object] = {}
    for part in parts:
        objects |= own_objects([part])
        for entry in _kustomization(part).get("patches", ()):
            patch = yaml.safe_load(entry.get("patch") or _text(part, entry["path"]))
            if isinstance(patch, dict):
                objects[path_of(patch)] = merge({}, patch, objects[path_of(patch)])
                continue
            [target] = (
                o for o in objects.values() if entry["target"] == {"kind": o["kind"], "name": name_of(o)}
            )
            for operation in patch:
                _apply_operation(target, operation)
    return objects


def _apply_operation(target: Object, operation: Object) -> None:
    """Apply a JSON patch operation. If two parts add the same list, such as args, keep the items of both."""
    if operation["op"] == "add" and isinstance(operation["value"], list):
        present = jsonpatch.JsonPointer(operation["path"]).resolve(target, [])
        operation = operation | {"value": present + operation["value"]}
    jsonpatch.apply_patch(target, [operation], in_place=True)


def own_objects(parts: Iterable[str]) -> dict[str, Object]:
    """Return the objects that the parts add, by API path, without patches."""
    return {path_of(obj): obj for part in parts for obj in _objects(part)}


def _objects(part: str) -> Iterator[Object]:
    kustomization = _kustomization(part)
    for name in kustomization.get("resources", ()):
        if (DEPLOY / part / name).is_file():
            yield from userfiles.documents(_text(part, name), name)
    for entry in kustomization.get("configMapGenerator", ()):
        if "behavior" not in entry:
            labels = entry["options"]["labels"]
            yield {
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": entry["name"], "namespace": entry["namespace"], "labels": labels},
                "data": {Path(name).name: _text(part, name) for name in entry["files"]},
            }


def _kustomization(part: str) -> Any:
    return yaml.safe_load(_text(part, "kustomization.yaml"))


def _text(part: str, name: str) -> str:
    return (DEPLOY / part / name).read_text(encoding="utf-8")


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: Any) -> bool:
        return True

    def represent_text(self, text: str) -> yaml.ScalarNode:
        # Go reads more plain scalars as booleans and numbers than PyYAML does, such as y and 1e3.
        ambiguous = len(text) == 1 or text[:1].isdigit()
        return self.represent_scalar("tag:yaml.org,2002:str", text, "|" if "\n" in text else '"' * ambiguous)


_Dumper.add_representer(str, _Dumper.represent_text)


def to_yaml(objects: Iterable[Object]) -> str:
    """Return one manifest, with configuration files as editable blocks."""
    return yaml.dump_all(list(objects), Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=120)
