"""The record of ``antctl migrate`` in the cluster, which the other commands respect."""

from __future__ import annotations

import base64
import enum
import gzip
import zlib
from typing import Literal

import msgspec

from antctl.errors import CommandError
from antctl.install.kube import CORE, NAMESPACE, Kube, Object, annotation, name_of
from apis.antrea.migration import LABEL
from client.resources import EXTERNAL_IP_POOLS

NAME = "antrea-migration"
RECORD = f"{CORE}/configmaps/{NAME}"
# An annotation of an ExternalIPPool: the requirement that antctl has added to its node selector.
POOL_REQUIREMENT = "antrea.io/migration-requirement"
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
        except (LookupError, ValueError, OSError, EOFError, zlib.error, msgspec.DecodeError) as error:
            raise CommandError(
                f"cannot read the migration's state in the ConfigMap {NAMESPACE}/{NAME} ({error}). "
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


def emptied_pools(kube: Kube) -> list[str]:
    """Return the ExternalIPPools that select no Node, because their addresses are changing Nodes."""
    pools = kube.items(EXTERNAL_IP_POOLS.path())
    return [name_of(pool) for pool in pools if "DoesNotExist" in annotation(pool, POOL_REQUIREMENT)]


def stage_of(node: Object) -> str:
    """Return a Node's ``Stage``, or an empty string."""
    return str(node["metadata"].get("labels", {}).get(LABEL, ""))
