"""Serve /healthz, /livez and /readyz, and their individual checks, in kube-apiserver's format."""

from __future__ import annotations

import inspect
from collections.abc import Awaitable, Callable

from aiohttp import web

from apiserver.request import Context
from apiserver.responses.render import HEADERS

Check = Callable[[], str | Awaitable[str | None] | None]
"""Returns None if healthy, a HealthNote if healthy with a note, or else an error message."""


class HealthNote(str):
    """A note from a passing check, shown with ``?verbose``."""


_ENDPOINTS = ("healthz", "livez", "readyz")


def _ping() -> None:
    return None


class HealthChecks:
    """Named health checks, run in registration order."""

    def __init__(self) -> None:
        self._checks: dict[str, dict[str, Check]] = {name: {"ping": _ping} for name in _ENDPOINTS}

    def add(self, name: str, check: Check, *, live: bool = True, ready: bool = True) -> None:
        """Register a check for /livez and /healthz (``live``), and for /readyz (``ready``)."""
        if live:
            self._checks["healthz"][name] = check
            self._checks["livez"][name] = check
        if ready:
            self._checks["readyz"][name] = check

    def paths(self) -> list[str]:
        return [f"/{e}" for e in _ENDPOINTS] + [
            f"/{e}/{name}" for e in _ENDPOINTS for name in self._checks[e]
        ]

    async def serve(self, ctx: Context) -> web.Response | None:
        """Return the response, or None if this is not a health path."""
        endpoint, _, single = ctx.info.path.strip("/").partition("/")
        checks = self._checks.get(endpoint)
        if checks is None or (single and single not in checks):
            return None
        chosen = {single: checks[single]} if single else checks
        excluded = set(ctx.http.rel_url.query.getall("exclude", []))
        lines: list[str] = []
        failed: list[str] = []
        for name, check in chosen.items():
            if name in excluded:
                lines.append(f"[+]{name} excluded: ok")
                continue
            problem = await _run(check)
            if problem is None or isinstance(problem, HealthNote):
                lines.append(f"[+]{name} ok" + (f": {problem}" if problem else ""))
            else:
                failed.append(name)
                lines.append(f"[-]{name} failed: {problem}")
        unknown = sorted(excluded - set(chosen))
        if unknown:
            lines.append("warn: some health checks cannot be excluded: no matches for " + ", ".join(unknown))
        if failed:
            return _text("\n".join([*lines, f"{endpoint} check failed", ""]), 500)
        if "verbose" in ctx.query:
            return _text("\n".join([*lines, f"{endpoint} check passed", ""]))
        return _text("ok")


async def _run(check: Check) -> str | None:
    try:
        result = check()
        return await result if inspect.isawaitable(result) else result
    except Exception as error:
        return f"{type(error).__name__}: {error}"


def _text(body: str, code: int = 200) -> web.Response:
    headers = {**HEADERS, "X-Content-Type-Options": "nosniff"}
    return web.Response(text=body, status=code, headers=headers)
