"""Write the results of expectations as text, JSON data or JUnit XML."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Any
from xml.etree.ElementTree import Element, SubElement, indent, tostring

import msgspec

from antctl.output.text import inline
from antctl.verify.results import FAILED, PASSED, STATUSES, UNKNOWN, Result
from computation.reachability.members import in_words


def table(results: Sequence[Result]) -> str:
    lines = []
    for each in results:
        if each.status != PASSED:
            lines.append(f"{each.expectation.location}: {each.status.lower()}: {each.expectation.name}")
            lines += (f"    {line}" for line in _details(each))
    lines.append(", ".join(f"{count} {status}" for status, count in _counts(results).items() if count))
    return "\n".join(map(inline, lines)) + "\n"


def document(results: Sequence[Result], notes: Sequence[str]) -> dict[str, Any]:
    listed = []
    for expectation, status, connection, remedy in results:
        entry = {
            "name": expectation.name,
            **expectation.location._asdict(),
            "verdict": "allow" if expectation.allow else "deny",
            "status": status,
            "connection": msgspec.to_builtins(connection),
            "remedy": remedy,
        }
        listed.append({key: value for key, value in entry.items() if value})
    return {**_counts(results), "results": listed, "notes": list(notes)}


def junit(results: Sequence[Result]) -> str:
    """Return one test suite for each file. An unknown result is an error."""
    root = Element("testsuites", _totals(results), name="antctl verify")
    for file, group in groupby(results, lambda each: inline(each.expectation.location.file)):
        own = list(group)
        suite = SubElement(root, "testsuite", _totals(own), name=file)
        for each in own:
            name, line = inline(each.expectation.name), str(each.expectation.location.line)
            case = SubElement(suite, "testcase", name=name, classname=file, file=file, line=line)
            if details := list(map(inline, _details(each))):
                problem = SubElement(
                    case, "failure" if each.status == FAILED else "error", message=details[0]
                )
                problem.text = f"{file}:{line}: " + "\n".join(details)
    indent(root)
    return tostring(root, xml_declaration=True).decode() + "\n"


def _counts(results: Sequence[Result]) -> dict[str, int]:
    return {status.lower(): sum(each.status == status for each in results) for status in STATUSES}


def _totals(results: Sequence[Result]) -> dict[str, str]:
    counts = Counter(each.status for each in results)
    return {"tests": str(len(results)), "failures": str(counts[FAILED]), "errors": str(counts[UNKNOWN])}


def _details(result: Result) -> Iterator[str]:
    if found := result.connection:
        traffic = found.traffic + (" over IPv6" if found.ip_family == "IPv6" else "")
        verdict = "denied" if result.expectation.allow else "allowed"
        condition = found.condition and f" if {found.condition}"
        source, destination = (in_words(each, one=True) for each in (found.source, found.destination))
        yield f"{source} → {destination}, {traffic}, is {verdict}{condition}"
        for reason in found.reasons:
            places = ", ".join(f"{each.file}:{each.line}" for each in reason.rules if each.file)
            yield f"{reason.direction}: {reason.text}" + (places and f" ({places})")
    if result.remedy:
        yield result.remedy
