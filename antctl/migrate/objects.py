"""Save and restore Kubernetes objects, and find the custom resources that a rollback would lose."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from antctl.errors import Conflict, ServerFailure
from antctl.kube.client import Kube, Object, name_of, path_of
from apis.antrea.tiers import BUILT_IN
from client.resources import CUSTOM_RESOURCE_DEFINITIONS

_SET_BY_SERVER = ("uid", "resourceVersion", "generation", "creationTimestamp")
_ATTEMPTS = 5


def portable(obj: Object) -> Object:
    """Return an object without its status and the fields that identify one incarnation of it."""
    metadata = {key: value for key, value in obj["metadata"].items() if key not in _SET_BY_SERVER}
    return {key: value for key, value in obj.items() if key != "status"} | {"metadata": metadata}


def ensure(kube: Kube, obj: Object) -> None:
    """Create an object unless it exists."""
    if not kube.get(path := path_of(obj)):
        kube.create(path.rpartition("/")[0], obj)


def restore(kube: Kube, obj: Object) -> None:
    """Create or overwrite an object, including the record of which tool has set which field."""
    ensure(kube, obj)
    for _ in range(2):  # the server names antctl as the manager of each field that a write changes
        _overwrite(kube, obj)


def _overwrite(kube: Kube, obj: Object) -> None:
    for attempts_left in reversed(range(_ATTEMPTS)):
        version = kube.get(path_of(obj))["metadata"]["resourceVersion"]
        try:
            kube.replace(obj | {"metadata": obj["metadata"] | {"resourceVersion": version}})
            return
        except Conflict:
            if not attempts_left:
                raise


def qualified(obj: Object) -> str:
    return "/".join(filter(None, (obj["metadata"].get("namespace"), name_of(obj))))


def instances(kube: Kube, crd: Object) -> list[Object]:
    """Return a CRD's objects, except for the built-in Tiers. Raises ServerFailure if they are not served."""
    spec = crd["spec"]
    if not (served := [each for each in spec["versions"] if each["served"]]):
        raise ServerFailure(f"the CRD {name_of(crd)} serves no version")
    version = max(served, key=lambda each: each["storage"])["name"]  # the stored one needs no conversion
    found = kube.items(f"/apis/{spec['group']}/{version}/{spec['names']['plural']}")
    return [each for each in found if name_of(crd) != "tiers.crd.antrea.io" or name_of(each) not in BUILT_IN]


def of_crd(kube: Kube, name: str) -> list[Object]:
    """Return the objects of the CRD with this name, which need not exist."""
    crd = kube.get(CUSTOM_RESOURCE_DEFINITIONS.path(name))
    return instances(kube, crd) if crd else []


def unknown_fields(obj: Object, crd: Object) -> list[str]:
    """Return the fields of an object's spec that kube-apiserver would drop under this CRD."""
    schema = _stored_version(crd)["schema"]["openAPIV3Schema"].get("properties", {}).get("spec")
    return sorted(set(_unknown(obj.get("spec"), schema, "spec"))) if schema else []


def _unknown(value: Any, schema: Object, path: str) -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from _unknown(item, schema.get("items", {}), path)
    elif isinstance(value, dict) and "properties" in schema:
        for key, item in value.items():
            if key in schema["properties"]:
                yield from _unknown(item, schema["properties"][key], f"{path}.{key}")
            elif not schema.get("x-kubernetes-preserve-unknown-fields"):
                yield f"{path}.{key}"


def _stored_version(crd: Object) -> Object:
    return next(dict(each) for each in crd["spec"]["versions"] if each["storage"])
