"""The error that the policy computation raises for an invalid object."""

from __future__ import annotations


class MalformedObject(Exception):
    """An invalid object. When this is raised, the object is skipped and the graph is unchanged.

    ``field`` is the path inside the object, for example ``spec.podSelector.matchExpressions[0].operator``.
    """

    def __init__(self, kind: str, namespace: str, name: str, field: str, problem: str) -> None:
        self.kind = kind
        self.namespace = namespace
        self.name = name
        self.field = field
        self.problem = problem
        where = "/".join(filter(None, (namespace, name))) or "without a name"
        self.summary = f"{kind} {where} is invalid: {field}: {problem}"
        super().__init__(f"{kind} {where} was left out: {field}: {problem}")
