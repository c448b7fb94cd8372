"""Reads the files that users give us, in whatever form their editor or shell has saved them.

Every such file is read here, so they all get the same limits and error messages. A file may be
UTF-8, UTF-16 or UTF-32, with or without a byte-order mark, and with any line ending. In TOML and
JSON, the Unicode spaces that come with pasted text count as plain spaces, except inside strings.

Functions that also take the content use ``file`` only to name the file in error messages.
"""

import json
import re
import sys
import textwrap
import tomllib
from pathlib import Path
from typing import Any, NoReturn

from quorumshift.domain.errors import InvalidRequest

MAX_FILE_BYTES = 1024 * 1024
MAX_NESTING_LEVELS = 32
STANDARD_INPUT = "-"

_INVISIBLE = "\u00ad\u200b-\u200f\u202a-\u202e\u2060\u2066-\u2069\ufeff"
_SPACES = "\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000"
_INVALID_BYTE = re.compile("[\udc80-\udcff]")
"""Matches the lone surrogate that ``_decode`` substitutes for an invalid byte."""
# A string that is never closed ends with its line or the file, so no text is scanned twice.
_STRING = r'"(?:[^"\\\n]|\\.)*+"?'
_JSON_STRING = re.compile(f"({_STRING})")
_TOML_STRING_OR_COMMENT = re.compile(
    r'("""(?:[^"\\]|\\[\s\S]|"(?!""))*+"{0,5}'
    r"|'''(?:[^']|'(?!''))*+'{0,5}"
    rf"|{_STRING}|'[^'\n]*+'?|#.*)"
)
_PEM_LABEL = "(?:TRUSTED |X509 )?CERTIFICATE"
_PEM_BLOCK = re.compile(
    rf"-----BEGIN ({_PEM_LABEL})-----([\sA-Za-z0-9+/=\\]*+)-----END {_PEM_LABEL}-----"
    rf"|-----(?:BEGIN|END) {_PEM_LABEL}-----|^[ \t]*+-----B[A-Z ]*+-{{0,4}}\s*+\Z",
    re.MULTILINE,
)
"""Matches a certificate's label and body, or else what is left of a truncated certificate."""
_NOT_TEXT = "is not valid UTF-8 or UTF-16 text; save it as plain text in UTF-8"
_TOO_DEEP = f"is nested too deeply: the limit is {MAX_NESTING_LEVELS} levels"


class BadFile(InvalidRequest):
    """A file cannot be read.

    ``located`` is the message with any line number, but without the file's name. Neither message
    quotes a value, which might be a secret.
    """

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
            # A replaced ``sys.stdin``, such as a StringIO, may have no binary buffer.
            data = getattr(sys.stdin, "buffer", sys.stdin).read(MAX_FILE_BYTES + 1)
            content = data.encode() if isinstance(data, str) else data
        else:
            with open(file, "rb") as stream:
                content = stream.read(MAX_FILE_BYTES + 1)
    except FileNotFoundError:
        raise NoSuchFile(file, "no such file") from None
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise BadFile(file, f"cannot be read: {reason}") from None
    if len(content) > MAX_FILE_BYTES:
        raise BadFile(file, f"is too large: the limit is 1 MiB ({MAX_FILE_BYTES:,} bytes)")
    return content


def read_text(file: Path | str, comment: str = "") -> str:
    """Return the text of a file, with ``\\n`` as its line ending. Raises ``BadFile``.

    Invalid bytes are allowed only in lines that start with the ``comment`` prefix, where they
    become question marks.
    """
    text = _decode(read_bytes(file), file)
    _reject_invalid_bytes(_blank_comment_lines(text, comment) if comment else text, file)
    return _INVALID_BYTE.sub("?", text)


def read_json(file: Path | str) -> Any:
    """Return the value in a JSON file. Raises ``BadFile``."""
    return parse_json(_decode(read_bytes(file), file), file)


def parse_json(text: str, file: Path | str) -> Any:
    """Parse JSON text, or raise ``BadFile``."""
    text = _prepare_for_parsing(text, _JSON_STRING, file)

    def reject_nan_or_infinity(word: str) -> NoReturn:
        raise BadFile(file, f"not valid JSON: {word} is not a number")

    if not text.strip():
        raise BadFile(file, "is empty; expected JSON")
    try:
        return json.loads(text, parse_constant=reject_nan_or_infinity)
    except json.JSONDecodeError as error:
        raise BadFile(file, f"not valid JSON: {error}", error.lineno) from None
    except ValueError:  # Python limits the digits that int() converts
        raise BadFile(file, "has a number with too many digits") from None


def parse_toml(content: bytes, file: Path | str) -> tuple[str, dict[str, Any]]:
    """Return a TOML file's normalized text, which keeps its line numbers, and its parsed tables.
    Raises ``BadFile``."""
    text = _prepare_for_parsing(_decode(content, file), _TOML_STRING_OR_COMMENT, file)
    try:
        tables = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        match = re.search(r"at line (\d+)", str(error))
        raise BadFile(file, f"not valid TOML: {error}", int(match[1]) if match else 0) from None
    except ValueError:  # Python limits the digits that int() converts
        raise BadFile(file, "has a number with too many digits") from None
    _check_values(tables, file)
    return text, tables


def _decode(content: bytes, file: Path | str) -> str:
    """Return the text of ``content``, with Unix line endings. Raises ``BadFile``.

    Invalid bytes in UTF-8 become lone surrogates (PEP 383), so that comments may contain them.
    """
    try:
        text = content.decode(json.detect_encoding(content), "surrogateescape")
    except UnicodeDecodeError:
        raise BadFile(file, _NOT_TEXT) from None
    text = text.lstrip("\ufeff").rstrip("\x1a")  # the Windows `copy` command appends Ctrl-Z
    text = text.replace("\r\n", "\n").replace("\r", "\n")
    if "\0" in text:  # `>>` in Windows PowerShell appends UTF-16 to any file
        raise BadFile(file, _NOT_TEXT, _find_line_number(text, text.index("\0")))
    return text


def normalize_spaces(text: str) -> str:
    """Replace Unicode spaces with plain ones, and remove zero-width characters."""
    if text.isascii():
        return text
    return re.sub(f"[{_SPACES}]", " ", re.sub(f"[{_INVISIBLE}]", "", text))


def _prepare_for_parsing(text: str, string_or_comment: re.Pattern[str], file: Path | str) -> str:
    """Normalize the spaces outside strings and comments, and replace invalid bytes in comments.

    Raises ``BadFile`` if there are invalid bytes elsewhere, or if the nesting is too deep.
    """
    parts = string_or_comment.split(text)  # strings and comments get the odd indexes
    parts[::2] = map(normalize_spaces, parts[::2])
    parts[1::2] = (_INVALID_BYTE.sub("?", part) if part[0] == "#" else part for part in parts[1::2])
    normalized = "".join(parts)
    _reject_invalid_bytes(normalized, file)
    # Blank the strings and comments, but keep their newlines so that line numbers stay right.
    parts[1::2] = ("\n" * part.count("\n") for part in parts[1::2])
    _check_nesting("".join(parts), file)
    return normalized


def _reject_invalid_bytes(text: str, file: Path | str) -> None:
    if match := _INVALID_BYTE.search(text):
        raise BadFile(file, _NOT_TEXT, _find_line_number(text, match.start()))


def _check_nesting(bare_text: str, file: Path | str) -> None:
    """Reject deep nesting before parsing, because tomllib takes quadratic time on a dotted key.

    ``bare_text`` is the file's text without its strings and comments.
    """
    levels = dots = 0
    for token in re.finditer(r"[][{}.,=\n]", bare_text):
        if token[0] in "[{":
            levels += 1
        elif token[0] in "]}":
            levels -= 1
        dots = dots + 1 if token[0] == "." else 0  # each dot in a TOML key opens a table
        if max(levels, dots) > MAX_NESTING_LEVELS:
            raise BadFile(file, _TOO_DEEP, _find_line_number(bare_text, token.start()))


def _check_values(value: Any, file: Path | str, level: int = 0) -> None:
    """Raise ``BadFile`` if parsed TOML is nested too deeply, or has an integer of over 64 bits."""
    if level > MAX_NESTING_LEVELS:
        raise BadFile(file, _TOO_DEEP)
    if isinstance(value, int) and value.bit_length() > 64:
        raise BadFile(file, "has a number with too many digits")
    if isinstance(value, dict | list):
        for child in value.values() if isinstance(value, dict) else value:
            _check_values(child, file, level + 1)


def _blank_comment_lines(text: str, prefix: str) -> str:
    return "\n".join("" if line.lstrip().startswith(prefix) else line for line in text.split("\n"))


def _find_line_number(text: str, position: int) -> int:
    return text.count("\n", 0, position) + 1


def read_certificates(file: Path) -> str:
    """Extract the certificates from a PEM or DER file, and return them as clean PEM (RFC 7468).

    They're reformatted because OpenSSL silently skips an indented certificate. Raises ``BadFile``.
    """
    import ssl  # loading OpenSSL takes time

    content = read_bytes(file)
    is_der = content.startswith(b"\x30\x82")  # the header of an ASN.1 sequence
    text = ssl.DER_cert_to_PEM_cert(content) if is_der else _decode(content, file)
    text = _blank_comment_lines(normalize_spaces(text), "#")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    certificates = []
    for block in _PEM_BLOCK.finditer(text):
        label, body = block.groups("")
        encoded = re.sub(r"\s|\\[rn]", "", body)  # text copied from JSON has literal \n escapes
        try:
            context.load_verify_locations(cadata=_format_pem("CERTIFICATE", encoded))
        except ssl.SSLError:
            problem = "a certificate is truncated or corrupt; download the file again as PEM"
            raise BadFile(file, problem, _find_line_number(text, block.start())) from None
        certificates.append(_format_pem(label, encoded))
    if not certificates:
        raise BadFile(file, "contains no PEM certificate")
    return "".join(certificates)


def _format_pem(label: str, encoded: str) -> str:
    return f"-----BEGIN {label}-----\n{textwrap.fill(encoded, 64)}\n-----END {label}-----\n"
