"""Request, wait for and download one process's support bundle (system.antrea.io)."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from io import BufferedRandom
from pathlib import Path
from typing import TYPE_CHECKING, Any

from antctl.api.session import Session, status_message
from antctl.errors import CommandError
from antctl.output import decode
from runtime.files import replacing

if TYPE_CHECKING:
    from antctl.api.transport import Answer
    from client.endpoint import Endpoint

PATH = "/apis/system.antrea.io/v1beta1/supportbundles"
SOON, PERIOD = 0.1, 0.5  # seconds between questions whether it is there: the first one, the others
PATIENCE = 600.0  # seconds for the whole collection
SILENCE = 30.0  # seconds without a byte of an answer


@dataclass(frozen=True, slots=True)
class Source:
    """A controller or agent to collect a bundle from. Without an endpoint, it is the session's server."""

    session: Session
    name: str
    endpoint: Endpoint | None = None

    def collect(self, target: Path, since: str = "") -> None:
        """Write a new bundle to a file for its owner only. Blocks. Raises CommandError."""
        body = {
            "apiVersion": "system.antrea.io/v1beta1",
            "kind": "SupportBundle",
            "metadata": {"name": self.name},
            **({"since": since} if since else {}),
        }
        self._answer(PATH, body)
        made = self._collected()
        with new_file(target) as file:
            answer = self._request(f"{PATH}/{self.name}/download", accept="*/*", sink=file)
            if answer.status >= 400:
                raise CommandError(f"error when downloading the support bundle: {status_message(answer)}")
            file.seek(0)
            if hashlib.file_digest(file, "sha256").hexdigest() != made.get("sum"):
                raise CommandError("the support bundle arrived damaged, or was collected anew: try again")

    def _collected(self) -> dict[str, Any]:
        """Wait until the SupportBundle is collected, and return it."""
        deadline = time.monotonic() + (self.session.timeout or PATIENCE)
        pause = SOON
        while time.monotonic() < deadline:
            time.sleep(pause)
            pause = PERIOD
            state = self._answer(f"{PATH}/{self.name}")
            if state.get("status") == "Collected":
                return state
            if state.get("status") != "Collecting":
                raise CommandError(f"the {self.name} could not collect its support bundle: its log says why")
        raise CommandError(
            f"the {self.name} has not collected its support bundle in time; give it more with -t"
        )

    def _answer(self, path: str, body: object = None) -> dict[str, Any]:
        answer = self._request(path, method="POST" if body is not None else "GET", body=body)
        if answer.status >= 400:
            raise CommandError(f"error when collecting the support bundle: {status_message(answer)}")
        value = decode(answer.body)
        return value if isinstance(value, dict) else {}

    def _request(self, path: str, **more: Any) -> Answer:
        return self.session.request(path, endpoint=self.endpoint, silence=SILENCE, **more)


@contextmanager
def new_file(target: Path) -> Iterator[BufferedRandom]:
    """Create an owner-only file that appears at ``target`` once it is complete. Raises CommandError."""
    try:
        with replacing(target, 0o600) as file:
            yield file
    except OSError as error:
        raise CommandError(f"{target} cannot be written: {error.strerror or error}") from error
