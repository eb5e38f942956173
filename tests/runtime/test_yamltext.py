"""YAML bodies: what they mean, and what is refused before it does harm."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from runtime.yamltext import MAX_DEPTH, YAMLError, load, single
from runtime.yamlwriting import dump


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("a: 1\nb: [x, 2.5, true, null, ~]\n", {"a": 1, "b": ["x", 2.5, True, None, None]}),
        ("a: '1'\nb: \"true\"\nc: |\n  x\n", {"a": "1", "b": "true", "c": "x\n"}),
        ("a: yes\nb: off\nc: 0x1f\nd: 0755\n", {"a": True, "b": False, "c": 31, "d": 493}),
        ("e: 1_000\nf: 1e3\n", {"e": 1000, "f": 1000.0}),
        ("t: 2026-01-02T03:04:05Z\nd: 2026-01-02\n", {"t": "2026-01-02T03:04:05Z", "d": "2026-01-02"}),
        ("v: 1.2.3\n", {"v": "1.2.3"}),
        ("80: http\nyes: x\n0E0: w\n~: z\n", {"80": "http", "true": "x", "0": "w", "~": "z"}),
        ("a: &x {b: 1}\nc: *x\n", {"a": {"b": 1}, "c": {"b": 1}}),
        ("base: &b {a: 1, b: 2}\nz:\n  b: 3\n  <<: *b\n", {"base": {"a": 1, "b": 2}, "z": {"b": 3, "a": 1}}),
        ("a: !!str 5\n", {"a": "5"}),
        ("", None),
        ('{"json": ["is", {"yaml": 1}]}', {"json": ["is", {"yaml": 1}]}),
    ],
)
def test_values(text: str, value: Any) -> None:
    assert load(text.encode()) == value


LAUGHS = "a0: &a0 [x,x,x,x,x,x,x,x,x]\n" + "".join(
    f"a{n}: &a{n} [{','.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 10)
)


@pytest.mark.parametrize(
    "text",
    [
        "[" * 200_000,
        "{a: " * 100_000,
        "- " * 50_000,
        "[" * (MAX_DEPTH + 1) + "]" * (MAX_DEPTH + 1),
        LAUGHS,
        "a: *missing",
        "a: !!python/object:os.system x",
        "a: 1\n---\nb: 2\n",
        "? [a]\n: b\n",
        "a: [b",
        "\x00",
        "a: .inf",
        "a: !!binary aGk…",
    ],
    ids=lambda text: text[:12],
)
def test_refused(text: str) -> None:
    with pytest.raises(YAMLError):
        load(text.encode())


def test_aliases_share_nothing() -> None:
    loaded = load(b"a: &x {b: []}\nc: *x\n")
    loaded["a"]["b"].append(1)
    assert loaded["c"] == {"b": []}


# Without control characters and odd line ends, which YAML cannot carry through.
texts = st.text(st.characters(exclude_categories=["Cc", "Cs", "Zl", "Zp"]), max_size=8) | st.sampled_from(
    ["y", "1e5", "0o17", "0E0", "22:30", ".5", "1_000", ".inf"]
)
plain = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | texts,
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(texts.filter(bool), inner, max_size=4),
    max_leaves=20,
)


@settings(max_examples=100, deadline=None)
@given(plain)
def test_what_is_dumped_is_loaded(value: Any) -> None:
    assert load(dump(value).encode()) == value
    assert load(json.dumps({"a": value}).encode()) == {"a": value}


@settings(max_examples=100, deadline=None)
@given(st.binary(max_size=100))
def test_noise(raw: bytes) -> None:
    try:
        load(raw)
    except YAMLError:
        pass


# What `kubectl label --local -o json -f FILE` makes of a value without quotes.
SCALARS: dict[str, Any] = {
    "y": True, "Y": True, "on": True, "Yes": True, "n": False, "Off": False, "tRue": "tRue",
    "~": None, "NULL": None, "nUll": "nUll",
    "22:30": "22:30", "1:20": "1:20", "1.2.3": "1.2.3", "2026-01-02": "2026-01-02",
    "0o17": 15, "017": 15, "0O17": 15, "-017": -15, "0080": 80, "09": 9, "0o8": "0o8",
    "0x1f": 31, "0X1F": 31, "0x": "0x", "0xffffffffffffffffff": "0xffffffffffffffffff",
    "0b11": 3, "-0b11": -3, "0b12": "0b12", "+5": 5, "1_000": 1000, "_5": "_5", "5_": 5, "0_7": 7,
    "8e1": 80, "1E5": 100000, "0E0": 0, "5e": "5e", "1_0.5": 10.5, "1.": 1, ".5": 0.5, "._5": "._5", ".": ".",
    "0.1e400": "0.1e400", "4294967296": 4294967296, "!!int '5'": 5, "!!str 5": "5",
    "!!binary aGk=": "hi", "=": "=", "<<": "<<",
}  # fmt: skip


@pytest.mark.parametrize("text", SCALARS)
def test_scalars_mean_what_kubectl_reads(text: str) -> None:
    found = load(f"a: {text}".encode())["a"]
    assert (found, type(found)) == (SCALARS[text], type(SCALARS[text]))


@pytest.mark.skipif(shutil.which("kubectl") is None, reason="there is no kubectl on this machine")
def test_kubectl_agrees(tmp_path: Path) -> None:
    lines = [f"  k{number}: {text}" for number, text in enumerate(SCALARS)]
    file = tmp_path / "scalars.yaml"
    file.write_text("\n".join(["apiVersion: a/v1", "kind: A", "metadata: {name: a}", "data:", *lines]))
    command = ["kubectl", "label", "--local", "--output=json", "--filename", str(file), "a=b"]
    said = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)["data"]
    assert said == load(file.read_bytes())["data"]


def test_keys_are_there_once_where_that_is_asked_for() -> None:
    assert single("a: 1\na: 2") == {"a": 2}
    with pytest.raises(YAMLError, match="'a' twice, on lines 1 and 2"):
        single("a: 1\na: 2", strict=True)


def test_a_repeated_scalar_keeps_the_meaning_of_its_own_spelling() -> None:
    text = "[['on', on, '1', 1, YQ==, !!binary YQ==, YQ==, &a YQ==, *a]]"
    assert load(text.encode()) == [["on", True, "1", 1, "YQ==", "a", "YQ==", "YQ==", "YQ=="]]
