"""The exception for failed commands."""

from __future__ import annotations


class CommandError(Exception):
    """Printed as ``Error: <text>`` on stderr; antctl exits with status 1. ``output`` still goes to stdout."""

    def __init__(self, text: str, output: str = "") -> None:
        super().__init__(text)
        self.output = output


class Forbidden(CommandError):
    """The server responded with 403."""


class ServerFailure(CommandError):
    """The server responded with 5xx, for example because a webhook is down."""


class Conflict(CommandError):
    """The server responded with 409: the object exists already, or has changed."""
