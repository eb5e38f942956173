"""The record of ``antctl migrate`` in the cluster, which the other commands respect."""

from __future__ import annotations

import base64
import enum
import gzip
import zlib
from typing import Literal

import msgspec

from antctl.errors import CommandError
from antctl.kube.client import AGENT, CONFIG, CONTROLLER, CORE, NAMESPACE, Kube, Object, annotation, name_of
from apis.antrea.migration import LABEL
from client.resources import EXTERNAL_IP_POOLS

NAME = "antrea-migration"
RECORD = f"{CORE}/configmaps/{NAME}"
PREVIOUS = "antrea-agent-previous"  # the name of upstream's DaemonSet, role and binding during the migration
# An annotation of an ExternalIPPool: the requirement that antctl has added to its node selector.
POOL_REQUIREMENT = "antrea.io/migration-requirement"
LOST = f"its ConfigMap {NAME} is gone or outdated"
RESTORE = (
    "Restore the ConfigMap from a backup, or undo that and migrate by hand (docs/get-started/migrate.md)."
)
_STATE, _SAVED = "state.json", "saved.json.gz"


class Phase(enum.StrEnum):
    MOVING = "moving"  # each Node's label has its stage
    FINISHING = "finishing"  # all Nodes have moved, and the previous plugin is being removed
    COMPLETE = "complete"
    RESTORING = "restoring"  # all Nodes have returned, and antrea-py is being removed


class Record(msgspec.Struct, rename="camel", kw_only=True):
    """Methods raise CommandError."""

    version: Literal[1] = 1
    method: Literal["upstream", "flannel", "cut-over"]
    plugin: str  # its name in messages
    phase: Phase = Phase.MOVING
    installed: bool = False  # whether the controller has been installed and checked
    # The flags of the first run.
    image: str = ""
    assignments: list[str] = []
    cni_bin_dirs: list[str] = []
    cni_conf_dir: str = ""
    stages_policies: bool = False
    devices: list[str] = []  # those that the user has named as the previous plugin's
    moved: list[str] = []  # Nodes whose label says so, unless they have lost it
    kept: list[str] = []  # the API paths of the objects that upstream's controller had created
    needed: list[str] = []  # the API paths of the objects without which the previous plugin cannot restart
    saved: dict[str, Object] = {}  # the objects that a rollback restores, by API path

    @classmethod
    def read(cls, kube: Kube) -> Record | None:
        if not (stored := kube.get(RECORD)):
            return None
        try:
            record = msgspec.json.decode(stored["data"][_STATE], type=cls)
            saved = gzip.decompress(base64.b64decode(stored["binaryData"][_SAVED]))
            record.saved = msgspec.json.decode(saved, type=dict[str, Object])
            if record.method == "upstream" and (missing := {AGENT, CONFIG, CONTROLLER} - record.saved.keys()):
                raise KeyError(min(missing))
        except (LookupError, ValueError, OSError, EOFError, zlib.error, msgspec.DecodeError) as error:
            reason = f"{error} is missing" if isinstance(error, KeyError) else error
            raise CommandError(
                f"cannot read the migration's state in the ConfigMap {NAMESPACE}/{NAME} ({reason}). "
                "Use the antctl that started the migration, or undo your edit of the ConfigMap."
            ) from error
        return record

    def create(self, kube: Kube) -> None:
        saved = base64.b64encode(gzip.compress(msgspec.json.encode(self.saved))).decode()
        stored = {"metadata": {"name": NAME}, "data": self._state(), "binaryData": {_SAVED: saved}}
        kube.create(f"{CORE}/configmaps", stored)

    def update(self, kube: Kube) -> None:
        kube.patch(RECORD, {"data": self._state()})

    def enter(self, kube: Kube, phase: Phase) -> None:
        self.phase = phase
        self.update(kube)

    def _state(self) -> dict[str, str]:
        return {_STATE: msgspec.json.encode(msgspec.structs.replace(self, saved={})).decode()}


def in_progress(kube: Kube) -> Record | None:
    record = Record.read(kube)
    return record if record and record.phase is not Phase.COMPLETE else None


def require_none(kube: Kube) -> None:
    if record := in_progress(kube):
        raise CommandError(
            f"a migration from {record.plugin} is in progress. "
            "Complete it with antctl migrate, or undo it with antctl migrate --rollback."
        )
    require_no_traces(kube)


def require_no_traces(kube: Kube) -> None:
    """Refuse a cluster that is partly migrated. Call it if no record shows a migration in progress."""
    if trace := find_trace(kube):
        raise CommandError(f"a migration has begun, but {LOST}: {trace}. {RESTORE}")


def find_trace(kube: Kube) -> str:
    """Describe something that exists only during a migration, or return an empty string."""
    if labelled := next(filter(stage_of, kube.linux_nodes()), None):
        return f"the Node {name_of(labelled)} has the label {LABEL}"
    if (agent := kube.get(AGENT)) and LABEL in str(agent["spec"]["template"]["spec"].get("affinity")):
        return f"the DaemonSet antrea-agent selects Nodes by the label {LABEL}"
    return f"the DaemonSet {PREVIOUS} exists" if is_renamed(kube) else ""


def is_renamed(kube: Kube) -> bool:
    """Whether a migration has given upstream's DaemonSet its temporary name."""
    return bool(kube.get(f"{AGENT.rpartition('/')[0]}/{PREVIOUS}"))


def emptied_pools(kube: Kube) -> list[str]:
    """Return the ExternalIPPools that select no Node, because their addresses are changing Nodes."""
    pools = kube.items(EXTERNAL_IP_POOLS.path())
    return [name_of(pool) for pool in pools if "DoesNotExist" in annotation(pool, POOL_REQUIREMENT)]


def stage_of(node: Object) -> str:
    """Return a Node's ``Stage``, or an empty string."""
    return str(node["metadata"].get("labels", {}).get(LABEL, ""))
