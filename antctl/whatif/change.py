"""What a user wants to change: manifests to apply, objects to delete, labels to set on a pod, staged policies
to enforce."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from antctl.errors import CommandError
from antctl.repository import manifests
from antctl.repository.kinds import PODS, TIERS
from antctl.repository.state import Document, Key, State, kind_of, read
from antctl.whatif.apply import apply
from apis.kubernetes.enforcement import PolicyMeta
from apis.labels import problem_with_key, problem_with_value


def changed(
    state: State,
    files: Iterable[str],
    deleted: Iterable[str],
    labels: Iterable[tuple[str, str]],
    *,
    offline: bool,
    enforced: Iterable[str] = (),
    documents: Iterable[tuple[str, Document]] = (),
    entries: Iterable[manifests.Entry] = (),
    namespace: str = "default",
    replacing: bool = False,
) -> State:
    """Return the state after the change. ``files``, ``documents`` and ``entries`` are all applied.

    ``namespace`` is for objects and arguments that name none. Raises CommandError; for invalid objects, the
    result's `State.snapshot` does.
    """
    after = state.copy()
    after.validating = True
    batches = [*(read(path, after.notes) for path in files), documents]
    applied = [
        *(each for batch in batches for each in manifests.entries(batch, namespace, after.notes)),
        *entries,
    ]
    # Admission would not find a Tier that the same change creates.
    new_tier = any(
        each.kind is TIERS and (TIERS, "", each.identity[2]) not in state.objects for each in applied
    )
    apply(after, applied, replacing=replacing, dry_run=not offline and not new_tier)
    for text in deleted:
        _delete(after, text, namespace)
    for pod, words in labels:
        _label(after, pod, words.split(","), namespace)
    for text in enforced:
        _enforce(after, text, namespace)
    for key, value in after.objects.items():
        if _is_staged(value) and value != state.objects.get(key):
            after.notes.append(f"{key[0].name} {key[2]} is staged and decides nothing: see --enforce")
    return after


def _is_staged(value: Any) -> bool:
    return isinstance(value.metadata, PolicyMeta) and value.metadata.staged


def _enforce(state: State, text: str, default: str) -> None:
    staged = [key for key, value in state.objects.items() if _is_staged(value)]
    for key in staged if text == "all" else [_named(state, "--enforce", text, default)]:
        value = state.objects[key]
        if not _is_staged(value):
            raise CommandError(
                f"--enforce {text}: it is no staged policy; `kubectl get staged -A` lists those"
            )
        state.objects[key] = replace(value, metadata=replace(value.metadata, annotations=None))


def _named(state: State, option: str, text: str, default: str) -> Key:
    word, *name = text.split("/")
    if not name or len(name) > 2 or not all(name):
        raise CommandError(f"{option} {text}: say KIND/NAME or KIND/NAMESPACE/NAME")
    kind = kind_of(word)
    namespace = "" if not kind.namespaced else name[0] if len(name) == 2 else default
    if (kind, namespace, name[-1]) not in state.objects:
        where = f"{namespace}/{name[-1]}" if namespace else name[-1]
        raise CommandError(f"{option} {text}: there is no {kind.name} {where}")
    return kind, namespace, name[-1]


def _delete(state: State, text: str, default: str) -> None:
    kind, namespace, name = _named(state, "--delete", text, default)
    del state.objects[kind, namespace, name]
    if kind.name == "Namespace":
        for key in [key for key in state.objects if key[1] == name]:
            del state.objects[key]


def _label(state: State, pod: str, words: Sequence[str], default: str) -> None:
    """Change a Pod's labels in the state: ``key=value`` sets a label and ``key-`` removes it."""
    namespace, _, name = pod.rpartition("/")
    key = (PODS, namespace or default, name)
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
