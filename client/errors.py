"""Errors from requests to a Kubernetes-style API."""

from __future__ import annotations

import msgspec

from apis.envelope import MAGIC, EnvelopeError, fields, unwrap


class Status(msgspec.Struct, rename="camel"):
    """The fields of a metav1.Status that callers use."""

    message: str = ""
    reason: str = ""
    code: int = 0


def _status(body: bytes) -> Status:
    """Decode a JSON or protobuf Status. Returns an empty one for any other body."""
    try:
        if not body.startswith(MAGIC):
            return msgspec.json.decode(body, type=Status)
        texts = {number: raw.decode() for number, raw in fields(unwrap(body).raw) if isinstance(raw, bytes)}
        return Status(message=texts.get(3, ""), reason=texts.get(4, ""))
    except (msgspec.DecodeError, UnicodeDecodeError, EnvelopeError):
        return Status()


class ApiError(Exception):
    """The server answered with an error (4xx, 5xx). ``message`` is the server's, or the body's beginning."""

    def __init__(self, status: int, reason: str, message: str, body: bytes = b"", url: str = "") -> None:
        super().__init__(message)
        self.status = status
        self.reason = (
            reason  # Kubernetes' reason, such as NotFound or Conflict; empty if the body is no Status
        )
        self.message = message
        self.body = body
        self.url = url

    @classmethod
    def from_body(cls, status: int, phrase: str, body: bytes, url: str) -> ApiError:
        parsed = _status(body)
        text = parsed.message or phrase
        if not parsed.message and not body.startswith(
            (b"{", MAGIC)
        ):  # plain text from a proxy or a non-API handler
            text = body[:500].decode("utf-8", "replace").strip() or phrase
        return cls(status, parsed.reason, text, body, url)

    @property
    def gone(self) -> bool:
        """Whether the requested resourceVersion has expired (410 Gone), so that the client must
        list again.
        """
        return self.status == 410

    def __str__(self) -> str:
        return f"{self.message} (HTTP {self.status} from {self.url})" if self.url else self.message


class ConnectionFailed(Exception):
    """No answer: the server could not be reached, TLS failed, the connection broke or a time-out passed."""


class Silent(ConnectionFailed):
    """A stream received no data within its idle timeout."""
