"""Evaluate CEL in a separate process, to limit its CPU time and memory.

cel-cpp limits iterations and matches in linear time, but a rule can still double a string thirty times. The
kernel kills this process when a request times out; the client then starts another. It exits on EOF on stdin.

    ← {"compile": [rule, …]}                             → [error or null, …]
    ← {"evaluate": [[rule, message expression, values], …]} → [[true | false | error, message], …]

`values` holds the variables as JSON text, since integers may be too large for MessagePack.
"""

from __future__ import annotations

import functools
import ipaddress
import json
import re
import signal
import sys
from contextlib import suppress
from typing import Any

from runtime import extras, worker

SECONDS = 1.0
"""The CPU time limit for one request, roughly equal to kube-apiserver's CEL cost budget for an object."""

_MEMORY = 768 * 1024 * 1024
_MISSING = re.compile(r'NOT_FOUND: Key not found in map : "(.*)"', re.DOTALL)


@functools.cache
def _environment() -> Any:
    try:
        from cel_expr_python import cel
        from cel_expr_python.ext import ext_math, ext_optional, ext_strings
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(
            f"CEL rules need the extra lab, on Linux: {extras.remedy('lab')}"
        ) from error

    # Variables of validation rules and of webhook match conditions.
    names = ("self", "oldSelf", "object", "oldObject", "request")
    variables = dict.fromkeys(names, cel.Type.DYN)
    extensions = [ext_strings.ExtStrings(), ext_math.ExtMath(), ext_optional.ExtOptional()]
    overload = cel.Overload("is_cidr", return_type=cel.Type.BOOL, parameters=[cel.Type.STRING], impl=_is_cidr)
    functions = [cel.FunctionDecl("isCIDR", [overload])]
    return cel.NewEnv(variables=variables, extensions=extensions, functions=functions)


def _is_cidr(text: str) -> bool:
    """Implement Kubernetes' isCIDR function."""
    address, _, length = text.partition("/")
    try:
        parsed = ipaddress.ip_address(address)
    except ValueError:
        return False
    mapped = parsed.version == 6 and parsed.ipv4_mapped is not None
    return not mapped and length in map(str, range(parsed.max_prefixlen + 1))


@functools.lru_cache(maxsize=1024)
def _program(rule: str) -> Any:
    try:
        return _environment().compile(rule)
    except RuntimeError as error:
        # kube-apiserver accepts cross-type comparisons of literals, but this type checker does not.
        if "undeclared reference" in str(error) or "no matching overload" not in str(error):
            raise
        return _environment().compile(rule, disable_check=True)


def _complaint(text: str) -> str:
    """Translate a CEL error to kube-apiserver's wording where possible."""
    missing = _MISSING.search(text)
    if missing is not None:
        return f"no such key: {missing[1]}"
    if "Iteration budget exceeded" in text:
        return "operation cancelled: actual cost limit exceeded"
    if (
        "No matching overloads" in text
        or "no matching overload" in text
        or "no such overload" in text.lower()
    ):
        return "no such overload"
    return re.sub(r"^[A-Z_]+: | \[[A-Z_]+\]$", "", text)


def _compile(rule: str) -> str | None:
    try:
        _program(rule)
    except Exception as error:  # the binding raises plain RuntimeErrors, and others
        return _complaint(str(error))
    return None


def _value(rule: str, values: dict[str, Any]) -> Any:
    """Evaluate a rule. An error is returned as an Exception, not raised."""
    try:
        result = _program(rule).eval(data=values)
        if result.type().name() == "ERROR":
            return Exception(_complaint(str(result.value())))
        return result.plain_value()
    except MemoryError:
        sys.exit("a rule needs more memory than rules have")
    except Exception as error:
        return Exception(_complaint(str(error)))


def _evaluate(rule: str, message: str, values: dict[str, Any]) -> list[Any]:
    result = _value(rule, values)
    if isinstance(result, Exception):
        return [str(result), None]
    if not isinstance(result, bool):
        return ["must evaluate to a bool", None]
    text = _value(message, values) if message and not result else None
    return [result, text if isinstance(text, str) else None]


def _handle(request: dict[str, Any]) -> list[Any]:
    asked = [(rule, message, json.loads(values)) for rule, message, values in request.get("evaluate", ())]
    signal.setitimer(signal.ITIMER_PROF, SECONDS)
    results = [*map(_compile, request.get("compile", ())), *(_evaluate(*each) for each in asked)]
    signal.setitimer(signal.ITIMER_PROF, 0)
    return results


def main() -> None:
    worker.limit_resources(_MEMORY)
    with suppress(ModuleNotFoundError):  # reported as the error of each rule
        _environment()
    worker.serve(_handle)


if __name__ == "__main__":
    main()
