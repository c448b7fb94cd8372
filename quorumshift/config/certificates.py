"""Reads a file of certificates, such as ``database.ca_file``."""

from __future__ import annotations

import base64
import re
import ssl
import textwrap
from pathlib import Path

from quorumshift.files import BadFile, decode, plain_spaces, read_bytes

_BORDER = re.compile(r"-----(BEGIN|END) ((?:TRUSTED |X509 )?CERTIFICATE)-----")
_AGAIN = "download the file again"


def read_certificates(file: Path) -> str:
    """The certificates in a file of PEM or DER, as PEM that OpenSSL reads (RFC 7468). OpenSSL
    itself skips an indented one in silence. Nothing else in the file is kept. Raises ``BadFile``.
    """
    content = read_bytes(file)
    if content.startswith(b"\x30\x82") and _is_certificate(content):
        return ssl.DER_cert_to_PEM_cert(content)
    lines = plain_spaces(decode(content, file)).split("\n")
    text = "\n".join("" if line.lstrip().startswith("#") else line for line in lines)
    found, begun = [], None
    for border in _BORDER.finditer(text):
        if (border[1] == "BEGIN") == bool(begun):
            raise _refusal(file, begun or border, f"a certificate is cut off; {_AGAIN}")
        if begun:
            found.append(_pem(file, begun, text[begun.end() : border.start()]))
        begun = None if begun else border
    if begun:
        raise _refusal(file, begun, f"a certificate is cut off; {_AGAIN}")
    if not found:
        raise BadFile(file, "contains no certificate in PEM")
    if cut := re.search(r"^[ \t]*-----B[A-Z ]*-{0,4}\s*\Z", text, re.M):
        raise _refusal(file, cut, f"a certificate is cut off; {_AGAIN}")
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
        raise _refusal(file, begun, f"a certificate is damaged, or lacks lines; {_AGAIN}")
    return f"-----BEGIN {label}-----\n{textwrap.fill(letters, 64)}\n-----END {label}-----\n"


def _is_certificate(der: bytes) -> bool:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=der)
    except ssl.SSLError:
        return False
    return True


def _refusal(file: Path, at: re.Match[str], problem: str) -> BadFile:
    return BadFile(file, problem, at.string.count("\n", 0, at.start()) + 1)
