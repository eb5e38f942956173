"""Print a lint report as text, as a JSON document, or as SARIF 2.1.0."""

from __future__ import annotations

import re
from collections import Counter
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

from antctl.lint.report import ANNOTATION, Report, Result
from antctl.output.text import inline
from computation.lint.findings import DESCRIPTIONS
from computation.reachability.peers import listed
from runtime.version import VERSION

MAX_NOTES: Final = 5  # of each check, in text
_SARIF_SCHEMA: Final = "https://json.schemastore.org/sarif-2.1.0.json"


def text(report: Report) -> str:
    lines, notes = [], Counter[str]()
    for each in report.results:
        notes[each.check] += each.is_note
        if not each.is_note or notes[each.check] <= MAX_NOTES:
            where = f"{each.location}: " if each.location else ""
            lines.append(f"{where}{_level(each)}: {_sentence(each)} [{each.check}]")
    lines += (
        f"note: {count - MAX_NOTES} more; -o json lists them all [{check}]"
        for check, count in notes.items()
        if count > MAX_NOTES
    )
    if report.findings:
        lines.append(f"To accept a finding, annotate its object with {ANNOTATION}: CHECK")
    lines.append(
        f"Policies: {report.policies}, findings: {report.findings}, "
        f"notes: {notes.total()}, silenced: {report.silenced}"
    )
    return "\n".join(map(inline, lines)) + "\n"


def document(report: Report) -> dict[str, Any]:
    def entries(notes: bool) -> list[dict[str, Any]]:
        return [
            {"check": str(each.check), "object": each.subject, "field": each.field, "message": each.message}
            | (each.location._asdict() if each.location else {})
            | ({"workloads": each.workloads} if each.workloads else {})
            for each in report.results
            if each.is_note == notes
        ]

    return {
        "findings": entries(notes=False),
        "notes": entries(notes=True),
        "policies": report.policies,
        "silenced": report.silenced,
        "warnings": report.warnings,
    }


def sarif(report: Report) -> dict[str, Any]:
    uri_of = cache(_uri)

    def result(each: Result) -> dict[str, Any]:
        location: dict[str, Any] = {"logicalLocations": [{"fullyQualifiedName": inline(each.subject)}]}
        if each.location and (uri := uri_of(each.location.file)):
            location["physicalLocation"] = {
                "artifactLocation": {"uri": uri},
                "region": {"startLine": each.location.line},
            }
        message = _message(_sentence(each))
        return {"ruleId": each.check, "level": _level(each), "message": message, "locations": [location]}

    rules = [{"id": check, "shortDescription": _message(about)} for check, about in DESCRIPTIONS.items()]
    warnings = [{"message": _message(each)} for each in report.warnings]
    run = {
        "tool": {"driver": {"name": "antctl lint", "version": VERSION, "rules": rules}},
        "invocations": [{"executionSuccessful": True, "toolExecutionNotifications": warnings}],
        "results": list(map(result, report.results)),
    }
    return {"$schema": _SARIF_SCHEMA, "version": "2.1.0", "runs": [run]}


def _message(text: str) -> dict[str, str]:
    """Return a SARIF message without placeholders (section 3.11.5) or links (3.11.6)."""
    text = inline(text).replace("{", "{{").replace("}", "}}")
    return {"text": re.sub(r"[][\\]", r"\\\g<0>", text) if "](" in text else text}


def _uri(file: str) -> str | None:
    """Return a file's URI, relative to its Git repository or the working directory; None for stdin."""
    path = Path(file).resolve()
    if not path.is_file():
        return None
    root = next((each for each in path.parents if (each / ".git").exists()), Path.cwd())
    return quote(bytes(path.relative_to(root))) if path.is_relative_to(root) else path.as_uri()


def _level(result: Result) -> str:
    return "note" if result.is_note else "error"


def _sentence(result: Result) -> str:
    field = f" {result.field}" if result.field and not result.location else ""
    affected = f" (affects {listed(result.workloads, ', ')})" if result.workloads else ""
    return f"{result.subject}{field}: {result.message}{affected}"
