"""Runs the command in a pseudo-terminal of 80 columns, and judges what arrives there."""

from __future__ import annotations

import contextlib
import os
import pty
import re
import subprocess
import sys
import termios
import threading
import unicodedata
from pathlib import Path

from rich.cells import cell_len

from awsstage.testing.service import until

COLUMNS, LINES = 80, 24
SECONDS = 600
HOSTILE = "\x1b[5m\x1b]0;x\x07\x9b2J\u202e"
"""Blinks, sets the title, clears the screen, and turns the line round. We never do any of that."""
ESCAPED = r"\x1b[5m\x1b]0;x\x07\x9b2J\u202e"

_STYLE = r"\[(?:[012]|3\d)(?:;(?:[012]|3\d))*m"
_REDRAW = re.compile(r"\r\n|\r?\x1b\[(?:H|2K|1A|\?25[hl]|\?1049[hl])")
_QUOTED = re.compile(r"`[^`]+`")
_BARE_COMMAND = re.compile(r"(?:^[ |]*|: |next  )(?:quorumshift [a-z]+|aws|export)(?: [^\s;]+)+;?$")
_BROKEN_COMMAND = re.compile(
    r"`(?:quorumshift|aws)\b[^`\n]*\n|(?<!`)\b(?:quorumshift|aws) [\w -]+\n[ |]*--\w"
)
_LABEL = 13
"""So many columns may come before a word that fits no line."""
_OVERRIDES = ("COLUMNS", "LINES", "NO_COLOR", "FORCE_COLOR", "QUORUMSHIFT_CONFIG")


def lines_of(received: str) -> list[str]:
    """Every line that was ever shown, without our own colours and movements of the cursor."""
    return [line.rstrip(" ") for line in _REDRAW.split(re.sub(rf"\x1b{_STYLE}", "", received))]


def faults(received: str, *, laid_out: bool = True) -> list[str]:
    """What is wrong on the screen. JSON, Markdown and scripts are not ``laid_out`` for it."""
    found = []
    for line in dict.fromkeys(lines_of(received)):
        if re.search(rf"\\(?:x1b|u001b){_STYLE}", line):
            found.append(f"a colour's code shows: {line}")
        if any(unicodedata.category(letter) in ("Cc", "Cf") for letter in line):
            found.append(f"a control character arrives: {line!r}")
        if laid_out and _is_too_wide(line):
            found.append(f"too wide: {line}")
    if laid_out:
        broken = _BROKEN_COMMAND.findall("\n".join(lines_of(received)))
        found += [f"a command is broken: {command!r}" for command in dict.fromkeys(broken)]
    return found


def _is_too_wide(line: str) -> bool:
    """Only the terminal may wrap a long id or command, because it then still copies as one."""
    if cell_len(line) <= COLUMNS or _BARE_COMMAND.search(line):
        return False
    words = _QUOTED.sub(lambda command: "x" * len(command[0]), line)
    return " " in words[_LABEL:].strip()


class Screen:
    """One running command. ``typed``: what the operator answers, once it asks."""

    def __init__(self, words, folder: Path, variables, typed: str = "") -> None:
        self._terminal, theirs = pty.openpty()
        termios.tcsetwinsize(theirs, (LINES, COLUMNS))
        inherited = {name: value for name, value in os.environ.items() if name not in _OVERRIDES}
        self.process = subprocess.Popen(
            [Path(sys.executable).with_name("quorumshift"), *words],
            cwd=folder,
            env={**inherited, "TERM": "xterm-256color", "LC_ALL": "C.UTF-8", **variables},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        os.close(theirs)
        self._received = bytearray()
        self._reader = threading.Thread(target=self._read, args=(typed,), daemon=True)
        self._reader.start()

    def _read(self, typed: str) -> None:
        with contextlib.suppress(OSError):  # Linux ends a terminal with EIO
            while more := os.read(self._terminal, 65536):
                self._received += more
                if self._received.endswith(b"[y/N] "):
                    os.write(self._terminal, f"{typed}\n".encode())
        os.close(self._terminal)

    @property
    def received(self) -> str:
        return self._received.decode(errors="replace")

    @property
    def text(self) -> str:
        return "\n".join(lines_of(self.received))

    def wait_for(self, text: str) -> None:
        until(lambda: text.encode() in self._received or not self._reader.is_alive(), SECONDS)
        assert text in self.text, self.text[-4000:]

    def wait(self) -> int:
        """Return the exit code, once all output is read."""
        code = self.process.wait(SECONDS)
        self._reader.join(SECONDS)
        return code

    def close(self) -> None:
        self.process.terminate()
        self.wait()
