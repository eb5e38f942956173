"""Reject policies and groups that the computation cannot enforce as written.

The check runs the computation's own readers, so admission and enforcement cannot disagree.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

import msgspec

from apis.antrea.groups import Group
from apis.antrea.policies import AntreaPolicy
from apis.kubernetes.clusterpolicies import ClusterNetworkPolicy
from apiserver.admission import AdmissionRequest
from computation.errors import MalformedObject
from computation.native.clusterwide import ClusterReader
from computation.native.groups import read_group
from computation.native.reading import Reader
from computation.reading import SelectorCache, Warn, ignore_warning

_Object = TypeVar("_Object", AntreaPolicy, ClusterNetworkPolicy, Group)


def policy_error(request: AdmissionRequest, warn: Warn = ignore_warning) -> str | None:
    """Return an error if an Antrea NetworkPolicy or ClusterNetworkPolicy cannot be enforced as written.

    Calls ``warn`` for each field that the computation ignores.
    """
    return _error(request, AntreaPolicy, lambda policy: Reader(warn).read_closed(policy).fault)


def cluster_policy_error(request: AdmissionRequest) -> str | None:
    """Return an error if a ClusterNetworkPolicy of policy.networking.k8s.io cannot be enforced as written."""
    reader = ClusterReader(ignore_warning)
    return _error(request, ClusterNetworkPolicy, lambda policy: reader.read_closed(policy).fault)


def group_error(request: AdmissionRequest) -> str | None:
    """Return an error if a Group or ClusterGroup cannot be decoded or has an invalid selector."""
    return _error(request, Group, lambda group: read_group(group, SelectorCache(), ignore_warning)[1])


def _error(
    request: AdmissionRequest, kind: type[_Object], find_fault: Callable[[_Object], MalformedObject | None]
) -> str | None:
    if not request.object:
        return None
    try:
        written = msgspec.json.decode(request.object, type=kind)
        fault = find_fault(written)
        # The labels and finalizers of a stored invalid object can still be changed.
        if fault is None or (
            request.old and msgspec.json.decode(request.old, type=kind).spec == written.spec
        ):
            return None
    except (msgspec.DecodeError, UnicodeError) as error:
        return f"the object cannot be read: {error}"
    return f"{fault.field}: {fault.problem}"
