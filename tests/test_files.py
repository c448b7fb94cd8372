"""Tests ``quorumshift.files``, which reads all the TOML, JSON and text files that users provide.

``read_toml`` returns the file's text and the parsed table. In an error, ``:2:`` is the line number.
"""

import gzip
import io
import json
import tomllib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.files import (
    MAX_FILE_BYTES,
    MAX_NESTING_LEVELS,
    BadFile,
    parse_toml,
    read_bytes,
    read_json,
    read_text,
)


def read_toml(file):
    return parse_toml(read_bytes(file), file)


TOML = '# Zoë’s “service”\n[a]\nb = "x\u00a0é # [" # c\nd = """\n1\n"""\n'
JSON = '{\n  "b": "x\u00a0é \\" [",\n  "d": [1]\n}\n'
ENCODERS = {
    **{name: lambda text, name=name: text.encode(name) for name in (
        "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"
    )},
    "two marks": lambda text: f"\ufeff{text}".encode("utf-8-sig"),
    "CRLF": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "CR": lambda text: text.replace("\n", "\r").encode(),
    "Ctrl-Z": lambda text: f"{text}\x1a".encode(),
    "no-break": lambda text: text.replace(" =", "\u00a0=").replace(": ", ":\u202f").encode(),
    "no width": lambda text: text.replace("b", "b\u200b").replace('b\u200b"', 'b"\u200b').encode(),
}  # fmt: skip
"""Ways in which an editor might save the same text."""


@pytest.fixture
def saved(tmp_path):
    """Return a function that writes text or bytes to a temporary file, and returns its path."""

    def save(content):
        (tmp_path / "f").write_bytes(content if isinstance(content, bytes) else content.encode())
        return tmp_path / "f"

    return save


@pytest.mark.parametrize("form", ENCODERS)
def test_encoding_line_endings_and_invisible_characters_do_not_affect_parsing(saved, form):
    assert read_toml(saved(ENCODERS[form](TOML)))[1] == tomllib.loads(TOML)
    assert read_json(saved(ENCODERS[form](JSON))) == json.loads(JSON)


def test_non_utf8_bytes_are_accepted_in_a_comment(saved):
    file = saved("# Zoë\na = 1\n".encode("cp1252"))
    assert read_toml(file)[1] == {"a": 1}
    assert read_text(file, comment="#") == "# Zo?\na = 1\n"


def test_standard_input_is_read_like_a_file(monkeypatch):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(JSON.encode("utf-16"))))
    assert read_json("-") == json.loads(JSON)


REFUSED = [
    (read_toml, '\na = "é"'.encode("cp1252"), ":2: is not valid UTF-8"),
    (read_text, "\né".encode("cp1252"), ":2: is not valid UTF-8"),
    (read_toml, b"a = 1\n" + "b = 2".encode("utf-16-le"), ":2: is not valid UTF-8 or UTF-16"),
    (read_toml, "a = 1".encode("utf-16")[:-1], "f: is not valid UTF-8 or UTF-16"),
    (read_json, gzip.compress(b"{}", mtime=0), "save it as plain text"),
    (read_toml, "\na = “b”", ":2: not valid TOML: Invalid value .*column 5"),
    (read_toml, "a = 1\na = 2\n", ":2: not valid TOML: Cannot overwrite a value"),
    (read_toml, "a = " + "[" * 10_000, "limit is 32 levels"),
    (read_toml, "a." * 100_000 + "a = 1", "limit is 32 levels"),
    (read_toml, "a = " + "{a.a.a = " * 20 + "1" + "}" * 20, "limit is 32 levels"),
    (read_toml, "a = " + "9" * 5000, "too many digits"),
    (read_toml, "a = 0x" + "f" * 5000, "too many digits"),
    (read_toml, "#" * (MAX_FILE_BYTES + 1), "limit is 1 MiB"),
    (
        read_json,
        "[" * (MAX_NESTING_LEVELS + 1) + "]" * (MAX_NESTING_LEVELS + 1),
        "limit is 32 levels",
    ),
    (read_json, "9" * 5000, "too many digits"),
    (read_json, "[NaN]", "NaN is not a number"),
    (read_json, " \n", "is empty"),
    (read_json, '{\n// why\n"a": 1}', ":2: not valid JSON: Expecting property name"),
    (read_json, '{"a":\n[1', ":2: not valid JSON: Expecting ',' delimiter"),
]


@pytest.mark.parametrize(("read", "content", "says"), REFUSED, ids=[one[2] for one in REFUSED])
def test_invalid_file_is_rejected_with_a_specific_reason(saved, read, content, says):
    with pytest.raises(BadFile, match=says):
        read(saved(content))


def test_file_at_the_size_or_nesting_limit_is_accepted(saved):
    assert read_toml(saved("#" * MAX_FILE_BYTES))[1] == {}
    assert read_json(saved("[" * MAX_NESTING_LEVELS + "]" * MAX_NESTING_LEVELS))


@settings(max_examples=200, deadline=None)
@given(
    st.sampled_from(['"', "'", '"""', "'''"]),
    st.lists(st.sampled_from([*"\"'\\#\n\u00a0“a", "[" * 40, '""', "''"]), max_size=6).map("".join),
)
def test_valid_toml_strings_are_parsed_the_same_as_by_tomllib(tmp_path_factory, quote, inside):
    text = f"a = {quote}{inside}{quote}\nb = '\u00a0'"
    try:
        clean = tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        return
    file = tmp_path_factory.getbasetemp() / "valid.toml"
    file.write_bytes(text.encode())
    assert read_toml(file)[1] == clean
