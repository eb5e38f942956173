"""Files as people save them: the same content whatever program wrote it, or a sentence with the cause."""

from __future__ import annotations

import codecs
import json
import os
import threading
from pathlib import Path

import pytest

from runtime import userfiles
from runtime.userfiles import UserFileError

POLICY = "kind: Policy\nowner: Zoë Müller\nports:\n  - 80\n"
MEANS = {"kind": "Policy", "owner": "Zoë Müller", "ports": [80]}
TWO = '{"a": 1}\n{"b": "}{"}'


@pytest.mark.parametrize(
    "raw",
    [
        POLICY.encode(),
        codecs.BOM_UTF8 + POLICY.encode(),
        POLICY.replace("\n", "\r\n").encode(),
        POLICY.replace("\n", "\r").encode(),
        POLICY.encode("utf-16"),
        codecs.BOM_UTF16_BE + POLICY.encode("utf-16-be"),
        POLICY.encode("utf-16-le"),
        POLICY.encode("utf-16-be"),
        POLICY.encode("latin-1"),
        POLICY.encode("cp1252"),
        POLICY.rstrip().encode() + b"\n\n...\n",
        json.dumps(MEANS, indent="\t").encode(),
        json.dumps(MEANS).replace("]}", "],}").encode(),
    ],
    ids=[
        "utf-8",
        "bom",
        "crlf",
        "cr",
        "utf-16",
        "utf-16be",
        "no-bom-le",
        "no-bom-be",
        "latin-1",
        "cp1252",
        "end",
        "json",
        "json-comma",
    ],
)
def test_every_way_to_save_a_file_means_the_same(tmp_path: Path, raw: bytes) -> None:
    file = tmp_path / "policy.yaml"
    file.write_bytes(raw)
    assert userfiles.documents(userfiles.read(file), str(file)) == [MEANS]


def test_older_encodings_are_told_because_letters_may_be_wrong(caplog: pytest.LogCaptureFixture) -> None:
    userfiles.decode(POLICY.encode("latin-1"), "policy.yaml")
    assert "policy.yaml is not UTF-8 (line 2)" in caplog.text


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("", []),
        ("# only a comment\n---\n", []),
        (TWO, [{"a": 1}, {"b": "}{"}]),
        (TWO.replace("\n", ""), [{"a": 1}, {"b": "}{"}]),
        ('{"a": 1}\n---\n{"b": 2}\n', [{"a": 1}, {"b": 2}]),
        ("a: 1\n---\n\ufeffb: 2\n".replace("---\n\ufeff", "---\n"), [{"a": 1}, {"b": 2}]),
    ],
)
def test_a_file_holds_any_number_of_documents(text: str, found: list[object]) -> None:
    assert userfiles.documents(text, "f") == found


def test_files_that_were_joined_have_marks_in_the_middle() -> None:
    joined = codecs.BOM_UTF8 + b"a: 1\n---\n" + codecs.BOM_UTF8 + b"b: 2\n"
    assert userfiles.documents(userfiles.decode(joined, "f"), "f") == [{"a": 1}, {"b": 2}]


@pytest.mark.parametrize(
    ("raw", "sentence"),
    [
        (b"a:\n\tb: 1\n", "f is not valid YAML: line 2 is indented with a tab: use spaces"),
        ("a:\n\u00a0\u00a0b: 1\n".encode(), "f is not valid YAML: line 2 .* no-break space"),
        ("a:\u00a0x\nb: 1\n".encode(), "f is not valid YAML: line 1 has a no-break space"),
        (b"```yaml\na: 1\n```\n", "f is not valid YAML: line 1 is Markdown"),
        (b'{"a": 1,\n "b" 2}', "f is not valid JSON: line 2, column 6"),
        (b"a: [1\n", "f is not valid YAML: line 2"),
        (rb'{"a": "half a character: \ud83d"}', "f is not valid YAML: line 1, column .* invalid Unicode"),
        (b"PK\x03\x04...", "f is a zip archive or a document of an office program: save it as plain text"),
        (rb"{\rtf1\ansi a: 1}", "f is formatted text"),
        (b"\n<!DOCTYPE html><html>", "f is a web page: download the file itself"),
        (b"a: 1\0\0\0", "f is no text"),
        (b"\xff\xfea", "f begins like UTF-16 and is not: save it as UTF-8"),
        (b"a: \x81\x8d", r"f is not UTF-8 text \(line 1\): save it as UTF-8"),
    ],
)
def test_what_cannot_be_read_is_named_with_its_remedy(raw: bytes, sentence: str) -> None:
    with pytest.raises(UserFileError, match=sentence):
        userfiles.documents(userfiles.decode(raw, "f"), "f")


def test_files_that_are_missing_folders_or_too_large_are_refused(tmp_path: Path) -> None:
    with pytest.raises(UserFileError, match="none cannot be read: No such file"):
        userfiles.read(tmp_path / "none")
    with pytest.raises(UserFileError, match="Is a directory: name a file in it"):
        userfiles.read(tmp_path)
    with pytest.raises(UserFileError, match="/dev/zero is larger than 1 MB: split it"):
        userfiles.read("/dev/zero")


def test_a_named_pipe_is_read_where_somebody_writes_to_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    writer = threading.Thread(target=pipe.write_text, args=["a: 1\n" * 50_000])  # more than it holds at once
    writer.start()
    assert len(userfiles.read(pipe)) == 250_000
    writer.join()
    monkeypatch.setattr(userfiles, "PATIENCE", 0.01)
    with pytest.raises(UserFileError, match="pipe is a pipe without a writer: name a file"):
        userfiles.read(pipe)
