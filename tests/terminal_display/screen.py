"""Runs the CLI in an 80-column pseudo-terminal, and finds display faults in its output."""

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
TIMEOUT_SECONDS = 600
HOSTILE = "\x1b[5m\x1b]0;x\x07\x9b2J\u202e"
"""Control sequences that the CLI never sends: blink, set the title, clear the screen, and reverse
the text."""
ESCAPED = r"\x1b[5m\x1b]0;x\x07\x9b2J\u202e"

_STYLE = r"\[(?:[012]|3\d)(?:;(?:[012]|3\d))*m"
_REDRAW = re.compile(r"\r\n|\r?\x1b\[(?:H|2K|1A|\?25[hl]|\?1049[hl])")
_QUOTED = re.compile(r"`[^`]+`")
_BARE_COMMAND = re.compile(r"(?:^[ |]*|: |next  )(?:quorumshift [a-z]+|aws|export)(?: [^\s;]+)+;?$")
_BROKEN_COMMAND = re.compile(
    r"`(?:quorumshift|aws)\b[^`\n]*\n|(?<!`)\b(?:quorumshift|aws) [\w -]+\n[ |]*--\w"
)
_MAX_LABEL_COLUMNS = 13
"""The width of the label that may precede a word that is too long for any line."""
_OVERRIDES = ("COLUMNS", "LINES", "NO_COLOR", "FORCE_COLOR", "QUORUMSHIFT_CONFIG")


def split_screen_lines(received: str) -> list[str]:
    """Return every line that was ever displayed, without the CLI's own colours and cursor
    movements."""
    return [line.rstrip(" ") for line in _REDRAW.split(re.sub(rf"\x1b{_STYLE}", "", received))]


def find_display_faults(received: str, *, laid_out: bool = True) -> list[str]:
    """Describe each display fault in the output.

    Pass ``laid_out=False`` for JSON, Markdown and scripts, which aren't wrapped to the terminal's
    width.
    """
    problems = []
    for line in dict.fromkeys(split_screen_lines(received)):
        if re.search(rf"\\(?:x1b|u001b){_STYLE}", line):
            problems.append(f"a colour's code shows: {line}")
        if any(unicodedata.category(letter) in ("Cc", "Cf") for letter in line):
            problems.append(f"a control character arrives: {line!r}")
        if laid_out and _is_too_wide(line):
            problems.append(f"too wide: {line}")
    if laid_out:
        broken = _BROKEN_COMMAND.findall("\n".join(split_screen_lines(received)))
        problems += [f"a command is broken: {command!r}" for command in dict.fromkeys(broken)]
    return problems


def _is_too_wide(line: str) -> bool:
    """Return whether the CLI should have wrapped this line.

    A long ID or command is left for the terminal to wrap, so that it can be copied in one piece.
    """
    if cell_len(line) <= COLUMNS or _BARE_COMMAND.search(line):
        return False
    words = _QUOTED.sub(lambda command: "x" * len(command[0]), line)
    return " " in words[_MAX_LABEL_COLUMNS:].strip()


class Screen:
    """A command running in a pseudo-terminal. ``typed`` is the answer to each ``[y/N]`` prompt."""

    def __init__(self, words, folder: Path, variables, typed: str = "") -> None:
        self._terminal, child_end = pty.openpty()
        termios.tcsetwinsize(child_end, (LINES, COLUMNS))
        inherited = {name: value for name, value in os.environ.items() if name not in _OVERRIDES}
        self.process = subprocess.Popen(
            [Path(sys.executable).with_name("quorumshift"), *words],
            cwd=folder,
            env={**inherited, "TERM": "xterm-256color", "LC_ALL": "C.UTF-8", **variables},
            stdin=child_end,
            stdout=child_end,
            stderr=child_end,
        )
        os.close(child_end)
        self._received = bytearray()
        self._reader = threading.Thread(target=self._read, args=(typed,), daemon=True)
        self._reader.start()

    def _read(self, typed: str) -> None:
        with contextlib.suppress(OSError):  # Linux raises EIO when the other end closes
            while chunk := os.read(self._terminal, 65536):
                self._received += chunk
                if self._received.endswith(b"[y/N] "):
                    os.write(self._terminal, f"{typed}\n".encode())
        os.close(self._terminal)

    @property
    def received(self) -> str:
        return self._received.decode(errors="replace")

    @property
    def text(self) -> str:
        return "\n".join(split_screen_lines(self.received))

    def wait_for(self, text: str) -> None:
        until(
            lambda: text.encode() in self._received or not self._reader.is_alive(), TIMEOUT_SECONDS
        )
        assert text in self.text, self.text[-4000:]

    def wait(self) -> int:
        """Return the exit code, once all output is read."""
        code = self.process.wait(TIMEOUT_SECONDS)
        self._reader.join(TIMEOUT_SECONDS)
        return code

    def close(self) -> None:
        self.process.terminate()
        self.wait()
