"""Names stay text in the output of what-if, verify, lint and explain, and JSON input may have escapes."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree

import pytest
import yaml

from antctl import main
from antctl.lint import printing
from antctl.lint.report import ANNOTATION
from antctl.output.text import inline, to_yaml, visible
from tests.support.whatif import antrea_policy, pod, policy

Run = Callable[[str], tuple[int, str]]

NAME = "a\nINJECTED [text](https://example.com) {0}"
QUOTED = json.dumps(NAME)
PODS = pod("web", "app: web", 80) + pod("db", "app: db", 5432)
POLICIES = antrea_policy("p", f"ingress: [{{action: Drop, name: {QUOTED}}}, {{action: Drop}}]").replace(
    "namespace: shop", f"namespace: shop, annotations: {{{ANNOTATION}: {QUOTED}}}"
)
EXPECTATION = {"name": NAME, "from": "shop/web", "to": "shop/db:5432", "verdict": "allow"}


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    """Run a command in a folder with manifests. FILE stands for the file of expectations."""
    monkeypatch.chdir(tmp_path)
    for folder in ("old", "new"):
        Path(folder).mkdir()
        Path(folder, "pods.yaml").write_text(PODS)
    Path("new", "b\nINJECTED.yaml").write_text(POLICIES)
    file = Path("c\nINJECTED.json")
    file.write_text(json.dumps({"expect": [EXPECTATION]}))

    def command(words: str) -> tuple[int, str]:
        status = main.run(["antctl", *(each.replace("FILE", file.name) for each in words.split())])
        out, err = capsys.readouterr()
        assert not [each for each in (out + err).splitlines() if each.lstrip().startswith("INJECTED")]
        return status, out or err

    return command


@pytest.mark.parametrize(
    "words",
    [
        "what-if --from old -f new",
        "verify --from new -f FILE",
        "verify --from new -f FILE -o junit",
        "lint --from new",
        "explain --from new shop/web shop/db:5432",
    ],
)
def test_line_break_in_a_name_starts_no_line(run: Run, words: str) -> None:
    status, out = run(words)
    assert status != 1
    assert inline(NAME) in out


def test_junit_attributes_have_no_line_break(run: Run) -> None:
    root = ElementTree.fromstring(run("verify --from new -f FILE -o junit")[1])
    assert [each.get("name") for each in root.iter("testcase")] == [inline(NAME)]
    assert not any("\n" in value for each in root.iter() for value in each.attrib.values())


@pytest.mark.parametrize(
    "text",
    [
        "[",
        "expect: []",
        "a: b\n---\nc: d",
        *(
            json.dumps({"expect": [EXPECTATION | each]})
            for each in ({"from": "a:80"}, {"to": "{\nINJECTED:"})
        ),
    ],
)
def test_error_in_expectations_is_one_line(run: Run, text: str) -> None:
    Path("c\nINJECTED.json").write_text(text)
    status, error = run("verify --from old -f FILE")
    assert (status, error.count("\n")) == (1, 1)


def test_error_in_a_manifest_names_its_file_on_one_line(run: Run) -> None:
    Path("new", "b\nINJECTED.yaml").write_text("[")
    status, error = run("lint --from new")
    assert status == 1
    assert r"b\nINJECTED.yaml is not valid YAML" in error


def test_sarif_message_has_no_link_or_placeholder(run: Run) -> None:
    (found,) = json.loads(run("lint --from new -o sarif")[1])["runs"]
    texts = [each["message"]["text"] for each in found["results"]]
    assert any(r"a\\nINJECTED \[text\](https://example.com) {{0}}" in each for each in texts)
    assert not any("\n" in each or "[text](" in each for each in texts)
    assert printing._message("ingress[0] is covered") == {"text": "ingress[0] is covered"}


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("::error::a.yaml:1", r"\x3a:error::a.yaml:1"),
        ("a\n  ::add-mask::b", "a\n  \\x3a:add-mask::b"),
        ("a ##[error]b ##vso[task.complete]", r"a \x23#[error]b \x23#vso[task.complete]"),
        ("  ::/0 → a\n::1 → b\n::ffff:a → c", "  ::/0 → a\n::1 → b\n::ffff:a → c"),
    ],
)
def test_ci_commands_are_escaped(text: str, shown: str) -> None:
    assert visible(text) == visible(shown) == shown


def test_yaml_output_starts_no_line_with_a_ci_command() -> None:
    value = {"name": "a\n::error::b"}
    assert to_yaml(value).count("\n") == 1
    assert yaml.safe_load(to_yaml(value)) == value


@pytest.mark.parametrize("ensure_ascii", [True, False])
def test_json_expectations_keep_their_characters_and_lines(run: Run, ensure_ascii: bool) -> None:
    names = ["é 😀", "\\ud83d\\ude00 \\😀", "\x7f\x85\u2028", "last"]
    lines = (json.dumps(EXPECTATION | {"name": each}, ensure_ascii=ensure_ascii) for each in names)
    Path("e.json").write_text('{"expect": [\n' + ",\n".join(lines) + "\n]}")
    status, out = run("verify --from old -f e.json -o json")
    assert status == 0
    found = [(each["line"], each["name"]) for each in json.loads(out)["results"]]
    assert found == list(enumerate(names, 2))


@pytest.mark.parametrize("prefix", ["", "---\n"])
def test_json_manifest_with_a_surrogate_pair_keeps_its_lines(run: Run, prefix: str) -> None:
    document = yaml.safe_load(policy("p", "podSelector: {matchLabels: {app: wbe}}"))
    document["metadata"]["annotations"] = {"note": "😀"}
    text = prefix + json.dumps(document, indent=1)
    Path("old/p.json").write_text(text)
    line = text[: text.index("podSelector")].count("\n") + 1
    assert f"old/p.json:{line}: error" in run("lint --from old")[1]


def test_stand_ins_have_words_in_text_and_names_in_json(run: Run) -> None:
    Path("p.yaml").write_text(policy("p", "podSelector: {matchLabels: {app: job}}"))
    out = run("what-if --from old -f p.yaml")[1]
    assert "→ Pods with app=job in Namespace shop, any port" in out
    assert "    a Pod with app=job in Namespace shop is isolated" in out
    assert "{" not in out
    assert '"shop/{app=job}"' in run("what-if --from old -f p.yaml -o json")[1]
    Path("e.yaml").write_text("expect: [{from: shop/web, to: 'shop/{}', verdict: allow}]")
    verify = "verify --from old --from p.yaml -f e.yaml"
    assert "shop/web → a Pod with app=job in Namespace shop, TCP 80" in run(verify)[1]
    assert '"destination": "shop/{app=job}"' in run(f"{verify} -o json")[1]
