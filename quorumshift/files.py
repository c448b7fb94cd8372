"""Reads the files that users give us, in whatever form their editor or shell has saved them.

Every such file is read here, so all have the same limits and the same messages. Accepted are UTF-8,
UTF-16 and UTF-32, with or without a byte-order mark, and any line ending. In TOML and JSON, the
spaces that come with pasted text count as plain ones between the values. Strings stay as they are.
"""

from __future__ import annotations

import base64
import json
import re
import sys
import textwrap
import tomllib
import unicodedata
from pathlib import Path
from typing import Any, NoReturn

from quorumshift.domain.errors import InvalidRequest

MOST_BYTES = 1024 * 1024
MOST_LEVELS = 32
STANDARD_INPUT = "-"

_INVISIBLE = "\u00ad\u200b-\u200f\u202a-\u202e\u2060\u2066-\u2069\ufeff"
_SPACES = "\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000"
_UNDECODED = re.compile("[\udc80-\udcff]")
# A string that is never closed ends with its line or the file, so no text is scanned twice.
_STRING = r'"(?:[^"\\\n]|\\.)*+"?'
_JSON_TEXT = re.compile(f"({_STRING})")
_TOML_TEXT = re.compile(
    r'("""(?:[^"\\]|\\[\s\S]|"(?!""))*+"{0,5}'
    r"|'''(?:[^']|'(?!''))*+'{0,5}"
    rf"|{_STRING}|'[^'\n]*+'?|#.*)"
)
_NOT_TEXT = {
    b"PK\x03\x04": "a zip archive or an office document",
    b"\x1f\x8b": "compressed with gzip",
    b"{\\rtf": "rich text (RTF)",
    b"%PDF": "a PDF document",
}
_BORDER = re.compile(r"-----(BEGIN|END) ((?:TRUSTED |X509 )?CERTIFICATE)-----")
_AGAIN = "download the file again"
_TOO_DEEP = f"is nested too deeply: the limit is {MOST_LEVELS} levels"


class BadFile(InvalidRequest):
    """A file cannot be read. ``located``: the message without the file's name. Neither quotes a
    value, which might be a secret."""

    def __init__(self, file: Path | str, problem: str, line: int = 0) -> None:
        name = "standard input" if file == STANDARD_INPUT else file
        super().__init__(f"{name}:{line}: {problem}" if line else f"{name}: {problem}")
        self.located = f"line {line}: {problem}" if line else problem


class NoSuchFile(BadFile):
    """A file does not exist."""


def read_bytes(file: Path | str) -> bytes:
    """Return the content of a file, or of standard input for ``-``. Raises ``BadFile``."""
    try:
        if file == STANDARD_INPUT:
            given = getattr(sys.stdin, "buffer", sys.stdin).read(MOST_BYTES + 1)
            content = given.encode() if isinstance(given, str) else given
        else:
            with open(file, "rb") as opened:
                content = opened.read(MOST_BYTES + 1)
    except FileNotFoundError:
        raise NoSuchFile(file, "no such file") from None
    except (OSError, ValueError) as error:
        why = getattr(error, "strerror", None) or error
        raise BadFile(file, f"cannot be read: {why}") from None
    if len(content) > MOST_BYTES:
        raise BadFile(file, f"is too large: the limit is 1 MiB ({MOST_BYTES:,} bytes)")
    return content


def read_text(file: Path | str, comment: str = "") -> str:
    """Return the text of a file, with ``\\n`` as its line ending. A line that begins with
    ``comment`` may be in any encoding. Raises ``BadFile``."""
    text = decode(read_bytes(file), file)
    lines = text.split("\n")
    _refuse_undecoded(
        "\n".join("" if comment and one.lstrip().startswith(comment) else one for one in lines),
        file,
    )
    return _UNDECODED.sub("?", text)


def read_json(file: Path | str) -> Any:
    """Return the value in a JSON file. Raises ``BadFile``."""
    return parse_json(decode(read_bytes(file), file), file)


def parse_json(text: str, file: Path | str) -> Any:
    """Return the value in the text of a JSON file. Raises ``BadFile``."""
    text = _tidied(text, _JSON_TEXT, file)

    def no_number(word: str) -> NoReturn:
        raise BadFile(file, f"not valid JSON: {word} is not a number")

    if not text.strip():
        raise BadFile(file, "is empty; expected JSON")
    try:
        return json.loads(text, parse_constant=no_number)
    except json.JSONDecodeError as error:
        before, rest = text[: error.pos].rstrip(), text[error.pos :]
        why = error.msg.removesuffix(" at").removesuffix(" starting")
        if rest.startswith(("//", "/*", "#")):
            why = "comments are not allowed"
        elif rest.startswith("```"):
            why = "remove this line of Markdown"
        elif before.endswith(",") and rest.startswith(("}", "]")):
            why = "trailing commas are not allowed"
        elif not rest.strip():
            why = "unexpected end of input; the file may be truncated"
        raise BadFile(file, f"not valid JSON: {why} (column {error.colno})", error.lineno) from None
    except ValueError:
        raise BadFile(file, "has a number with too many digits") from None


def read_toml(file: Path | str) -> tuple[str, dict[str, Any]]:
    """Return the text of a TOML file, line for line, and its tables. Raises ``BadFile``."""
    text = _tidied(decode(read_bytes(file), file), _TOML_TEXT, file)
    try:
        tables = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        found = re.search(r"at line (\d+)", str(error))
        line = int(found[1]) if found else 0
        advice = _toml_advice(text.split("\n")[line - 1], str(error)) if line else ""
        raise BadFile(file, f"not valid TOML: {error}{advice}", line) from None
    except ValueError:
        raise BadFile(file, "has a number with too many digits") from None
    _check_values(tables, file)
    return text, tables


def decode(content: bytes, file: Path | str) -> str:
    """Return ``content`` as text. Bytes that are not UTF-8 become lone surrogates (PEP 383). Raises
    ``BadFile``."""
    for beginning, kind in _NOT_TEXT.items():
        if content.startswith(beginning):
            raise BadFile(file, f"is {kind}; save it as plain text in UTF-8")
    encoding = json.detect_encoding(content)  # by the mark, or by the zeros in ASCII characters
    try:
        text = content.decode(encoding, "surrogateescape" if "8" in encoding else "strict")
    except UnicodeDecodeError:
        begins = f"looks like {encoding[:6].upper()}, but is truncated or mixes encodings"
        raise BadFile(file, f"{begins}; save it as UTF-8") from None
    text = text.lstrip("\ufeff").rstrip("\x1a")  # Ctrl-Z: `copy` of Windows appends it
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    if "\0" in text:  # `>>` of Windows PowerShell appends UTF-16 to any file
        mixed = "contains NUL bytes, so it is binary or partly UTF-16; save it as UTF-8"
        raise BadFile(file, mixed, _line(text, text.index("\0")))
    return text


def plain_spaces(text: str) -> str:
    """Return ``text`` with only plain spaces, and without characters that have no width."""
    if text.isascii():
        return text
    return re.sub(f"[{_SPACES}]", " ", re.sub(f"[{_INVISIBLE}]", "", text))


def _tidied(text: str, quoted: re.Pattern[str], file: Path | str) -> str:
    """Return ``text`` with plain spaces outside strings and comments, which ``quoted`` matches."""
    parts = quoted.split(text)
    parts[::2] = map(plain_spaces, parts[::2])
    parts[1::2] = (_UNDECODED.sub("?", one) if one[0] == "#" else one for one in parts[1::2])
    tidy = "".join(parts)
    _refuse_undecoded(tidy, file)
    parts[1::2] = ("\n" * one.count("\n") for one in parts[1::2])
    _check_syntax("".join(parts), file)
    return tidy


def _refuse_undecoded(text: str, file: Path | str) -> None:
    if found := _UNDECODED.search(text):
        problem = "is not valid UTF-8 (it may be Windows-1252 or Latin-1); save it as UTF-8"
        raise BadFile(file, problem, _line(text, found.start()))


def _check_syntax(bare: str, file: Path | str) -> None:
    """Refuse input that the parser would explain badly or parse slowly. ``bare``: a file without
    its strings and comments."""
    if found := re.search("[\u00ab\u00bb\u2010-\u2015\u2018-\u201f\u2212]", bare):
        name = unicodedata.name(found[0]).lower()
        plain = '"' if "quotation" in name else "-"
        problem = f"contains a typographic {found[0]} ({name}); replace it with a plain {plain}"
        raise BadFile(file, problem, _line(bare, found.start()))
    levels = dots = 0
    for sign in re.finditer(r"[][{}.,=\n]", bare):
        levels += (sign[0] in "[{") - (sign[0] in "]}")
        dots = dots + 1 if sign[0] == "." else 0  # each dot in a key of TOML opens a table
        if max(levels, dots) > MOST_LEVELS:
            raise BadFile(file, _TOO_DEEP, _line(bare, sign.start()))


def _check_values(value: Any, file: Path | str, level: int = 0) -> None:
    if level > MOST_LEVELS:
        raise BadFile(file, _TOO_DEEP)
    if isinstance(value, int) and value.bit_length() > 64:
        raise BadFile(file, "has a number with too many digits")
    if isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            _check_values(each, file, level + 1)


def _toml_advice(line: str, error: str) -> str:
    """Return advice for the usual mistakes in a line that is not TOML."""
    line = line.strip()
    value = line.partition("=")[2].strip()
    if line.startswith(("<<<<<<<", "=======", ">>>>>>>")):
        return "; resolve this merge conflict"
    if line.startswith("```"):
        return "; remove this line of Markdown"
    if line.startswith(("//", ";")):
        return "; comments must start with #"
    if "overwrite" in error or "twice" in error:
        return "; this key or table is defined twice"
    if "\\" in value:
        return "; use 'single quotes' for strings that contain backslashes, or use / in paths"
    if re.search("[\u2018-\u201f]", value):
        return '; replace the typographic quotation mark with a plain "'
    if re.match(r"(True|False|TRUE|FALSE)\b", value):
        return "; true and false must be lowercase"
    if re.match(r"\d+[, ]\d+\s*(#|$)", value):
        return "; write numbers without thousands separators, and use . as the decimal point"
    if re.match(r"[\w/]", value):
        return '; strings need "quotes", and numbers cannot have units or leading zeros'
    if re.match(r"[\w.-]+\s*:", line):
        return "; expected key = value"
    return ""


def _line(text: str, position: int) -> int:
    return text.count("\n", 0, position) + 1


def read_certificates(file: Path) -> str:
    """Return only the certificates in a file of PEM or DER, as PEM (RFC 7468). OpenSSL itself
    silently skips an indented one. Raises ``BadFile``."""
    import ssl  # loading OpenSSL takes time

    content = read_bytes(file)
    if content.startswith(b"\x30\x82") and _is_certificate(content):
        return ssl.DER_cert_to_PEM_cert(content)
    lines = plain_spaces(decode(content, file)).split("\n")
    text = "\n".join("" if line.lstrip().startswith("#") else line for line in lines)
    found, begun = [], None
    for border in _BORDER.finditer(text):
        if (border[1] == "BEGIN") == bool(begun):
            raise _refusal(file, begun or border, f"a certificate is truncated; {_AGAIN}")
        if begun:
            found.append(_pem(file, begun, text[begun.end() : border.start()]))
        begun = None if begun else border
    if begun:
        raise _refusal(file, begun, f"a certificate is truncated; {_AGAIN}")
    if not found:
        raise BadFile(file, "contains no PEM certificate")
    if cut := re.search(r"^[ \t]*-----B[A-Z ]*-{0,4}\s*\Z", text, re.M):
        raise _refusal(file, cut, f"a certificate is truncated; {_AGAIN}")
    return "".join(found)


def _pem(file: Path, begun: re.Match[str], body: str) -> str:
    letters = re.sub(r"\s|\\[rn]", "", body)  # copied out of JSON, a line ends with \n in letters
    try:
        der = base64.b64decode(letters, validate=True)
    except ValueError:
        der = b""
    label = begun[2]
    # OpenSSL's own form has its trust settings behind the certificate.
    if not der or not (label.startswith("TRUSTED") or _is_certificate(der)):
        raise _refusal(file, begun, f"a certificate is corrupt or incomplete; {_AGAIN}")
    return f"-----BEGIN {label}-----\n{textwrap.fill(letters, 64)}\n-----END {label}-----\n"


def _is_certificate(der: bytes) -> bool:
    import ssl

    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=der)
    except ssl.SSLError:
        return False
    return True


def _refusal(file: Path, at: re.Match[str], problem: str) -> BadFile:
    return BadFile(file, problem, at.string.count("\n", 0, at.start()) + 1)
