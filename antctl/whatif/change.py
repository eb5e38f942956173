"""What a user wants to change: manifests to apply, objects to delete, labels to set on a pod, staged policies
to enforce."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec
from msgspec.structs import replace

from antctl.errors import CommandError
from antctl.whatif.kinds import PODS
from antctl.whatif.state import Document, Key, State, kind_of, read, understood
from apis.kubernetes.enforcement import PolicyMeta
from apis.labels import problem_with_key, problem_with_value

# Fields of policies and groups that decide about more than connections between Pods.
NOT_COMPARED = {
    "l7Protocols": "HTTP and TLS",
    "externalEntitySelector": "external nodes",
    **dict.fromkeys(("nodeSelector", "nodes"), "Nodes"),
    **dict.fromkeys(("fqdn", "domainNames"), "domain names"),
    **dict.fromkeys(("ipBlock", "ipBlocks", "networks"), "addresses outside"),
}


def changed(
    state: State,
    files: Iterable[str],
    deleted: Iterable[str],
    labels: Iterable[tuple[str, str]],
    *,
    offline: bool,
    enforced: Iterable[str] = (),
    documents: Iterable[tuple[str, Document]] = (),
) -> State:
    """The state after all of it; the one before stays as it is. ``documents`` are applied like those of
    files; each comes with the name of its source. Raises CommandError."""
    after = State(state.objects, off=state.off)
    for path in files:
        _apply(after, read(path), offline)
    _apply(after, documents, offline)
    for text in deleted:
        _delete(after, text)
    for pod, words in labels:
        _label(after, pod, words.split(","))
    for text in enforced:
        _enforce(after, text)
    for key, value in after.objects.items():
        if _is_staged(value) and value is not state.objects.get(key):
            after.notes.append(f"{key[0].name} {key[2]} is staged and decides nothing: see --enforce")
    after.notes += _not_compared(state, after)
    return after


def _not_compared(before: State, after: State) -> Iterator[str]:
    """A note for each changed policy or group of which "nothing opens or closes" is not the whole truth."""
    for key in before.objects | after.objects:
        kind, _, name = key
        if kind.strict and (old := before.objects.get(key)) != (new := after.objects.get(key)):
            specs = msgspec.to_builtins([each.spec for each in (old, new) if each is not None])
            if topics := ", ".join(sorted(set(_topics(specs)))):
                yield f"{kind.name} {name} is about {topics}: only connections between Pods are compared"


def _topics(value: object) -> Iterator[str]:
    if isinstance(value, list | tuple):
        for each in value:
            yield from _topics(each)
    elif isinstance(value, dict):
        for field, each in value.items():
            if field in NOT_COMPARED and (each or each == {}):
                yield NOT_COMPARED[field]
            elif field != "matchLabels":
                yield from _topics(each)


def _is_staged(value: Any) -> bool:
    return isinstance(value.metadata, PolicyMeta) and value.metadata.staged


def _enforce(state: State, text: str) -> None:
    staged = [key for key, value in state.objects.items() if _is_staged(value)]
    for key in staged if text == "all" else [_named(state, "--enforce", text)]:
        value = state.objects[key]
        if not _is_staged(value):
            raise CommandError(
                f"--enforce {text}: it is no staged policy; `kubectl get staged -A` lists those"
            )
        state.objects[key] = replace(value, metadata=replace(value.metadata, annotations=None))


def _apply(state: State, documents: Iterable[tuple[str, Document]], offline: bool) -> None:
    for source, document in documents:
        for kind, value in understood(source, document, state.notes, workloads=offline):
            if kind.gate in state.off:
                state.notes.append(f"{kind.name} {value.metadata.name} decides nothing: {kind.gate} is off")
                continue
            key = (kind, value.metadata.namespace, value.metadata.name)
            known = state.objects.get(key)
            if known is not None:  # the same object: among its equals it keeps its place
                value = replace(value, metadata=replace(value.metadata, uid=known.metadata.uid))
            if kind is PODS and known is not None:
                spec = replace(value.spec, node_name=known.spec.node_name)
                value = replace(value, status=known.status, spec=spec)
            state.objects[key] = value


def _named(state: State, option: str, text: str) -> Key:
    word, *name = text.split("/")
    if not name or len(name) > 2 or not all(name):
        raise CommandError(f"{option} {text}: say KIND/NAME or KIND/NAMESPACE/NAME")
    kind = kind_of(word)
    namespace = "" if not kind.namespaced else name[0] if len(name) == 2 else "default"
    if (kind, namespace, name[-1]) not in state.objects:
        where = f"{namespace}/{name[-1]}" if namespace else name[-1]
        raise CommandError(f"{option} {text}: there is no {kind.name} {where}")
    return kind, namespace, name[-1]


def _delete(state: State, text: str) -> None:
    kind, namespace, name = _named(state, "--delete", text)
    del state.objects[kind, namespace, name]
    if kind.name == "Namespace":
        for key in [key for key in state.objects if key[1] == name]:
            del state.objects[key]


def _label(state: State, pod: str, words: Sequence[str]) -> None:
    """``key=value`` sets a label, ``key-`` takes it away."""
    namespace, _, name = pod.rpartition("/")
    key = (PODS, namespace or "default", name)
    known = state.objects.get(key)
    if known is None:
        raise CommandError(f"--label {pod}: there is no Pod {key[1]}/{name}")
    labels = dict(known.metadata.labels or {})
    for word in words:
        name, equals, value = word.partition("=")
        if not equals and word.endswith("-"):
            labels.pop(word[:-1], None)
            continue
        _check(word, name, equals, value)
        labels[name] = value
    state.objects[key] = replace(known, metadata=replace(known.metadata, labels=labels))


def _check(word: str, name: str, equals: str, value: str) -> None:
    problem = problem_with_key(name) or problem_with_value(value)
    if not equals:
        problem = "say KEY=VALUE, or KEY- to take the label away"
    if problem:
        raise CommandError(f"--label {word}: {problem}")
