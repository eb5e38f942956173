"""Read and write the YAML files of ``antctl mc``. Both functions raise CommandError."""

from __future__ import annotations

import os
import sys
import tempfile
from pathlib import Path

from antctl.errors import CommandError
from antctl.kube.client import Object
from runtime import userfiles

MAX_SIZE = 4 << 20  # bytes


def read_objects(path: str) -> list[Object]:
    """Return the Kubernetes-style objects in a file, or in standard input for ``-``."""
    try:
        if path == "-":
            text = userfiles.read_stream(sys.stdin.buffer, "standard input", MAX_SIZE)
        else:
            text = userfiles.read(path, MAX_SIZE)
        documents = userfiles.documents(text, path, strict=True)
    except userfiles.UserFileError as error:
        raise CommandError(str(error)) from error
    if not documents or not all(map(_has_type, documents)):
        raise CommandError(f"{path} must contain YAML documents that each have an apiVersion and a kind")
    return documents


def _has_type(document: object) -> bool:
    return isinstance(document, dict) and all(
        isinstance(document.get(k), str) for k in ("apiVersion", "kind")
    )


def write_private(path: str, text: str) -> None:
    """Write a file that only its owner can read. After a failure, an existing file is unchanged."""
    try:
        if os.path.exists(path) and not os.path.isfile(path):  # such as a pipe
            Path(path).write_text(text, encoding="utf-8")
            return
        target = Path(os.path.realpath(path))
        # Not replace_file: Windows ignores a file's mode, but the file inherits this directory's private ACL.
        with tempfile.TemporaryDirectory(dir=target.parent) as directory:
            staged = Path(directory, target.name)
            staged.touch(0o600)
            staged.write_text(text, encoding="utf-8")
            staged.replace(target)
    except OSError as error:
        raise CommandError(f"{path} cannot be written: {error.strerror}") from error
