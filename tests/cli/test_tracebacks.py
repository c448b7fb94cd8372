"""Tests that tracebacks escape untrusted text, so that terminals and GitHub don't interpret it."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.extended

SAID = "refused \x1b[2J\x9b1m\u202e\r\n::error::forged\n##[error]forged"
_THROW = f"""
import runpy, sys, threading
SAID = {SAID!r}

def throw(*_):
    try:
        raise ValueError(SAID)
    except ValueError as error:
        raise RuntimeError(SAID) from error

def throw_in_a_thread(*_):
    thread = threading.Thread(target=throw)
    thread.start()
    thread.join()
    return 7
"""
_COMMAND = """
from quorumshift.cli import entry
from quorumshift.cli.commands import plan
plan._print_plan = {act}
sys.argv = ["quorumshift", "plan", "--debug"]
sys.exit(entry.main())
"""
_BASELINE_SUBPROCESS = """
from quorumshift_rehearsal.command import arms
from quorumshift_rehearsal.deploying.modes import COMPARED_MODES
arms._run_arm_here = {act}
arms.die_with_parent = lambda: None
sys.argv = ["arms", next(iter(COMPARED_MODES)), "--debug"]
sys.exit(arms.main())
"""
_ACTION = """
from quorumshift.cli.action import main as action
action.asked = {act}
sys.exit(action.main())
"""


@pytest.mark.parametrize(
    ("entry", "act", "code"),
    [
        (_COMMAND, "throw", 1),
        (_COMMAND, "throw_in_a_thread", 7),
        (_BASELINE_SUBPROCESS, "throw", 1),
        (_ACTION, "throw", 1),
    ],
    ids=["command", "thread", "arm", "action"],
)
def test_tracebacks_escape_control_characters_and_github_workflow_commands(
    entry: str, act: str, code: int
) -> None:
    """``entry`` is a script that runs an entry point, with one of its functions replaced by
    ``act``."""
    run = subprocess.run(
        [sys.executable, "-c", _THROW + entry.format(act=act)],
        capture_output=True,
        check=False,
    )
    text = run.stderr.decode()
    assert run.returncode == code, text
    assert "Traceback (most recent call last)" in text
    assert text.count("RuntimeError: refused \\x1b[2J\\x9b1m\\u202e") == 1
    assert text.count("ValueError: refused \\x1b[2J") == 1
    assert text.endswith("\n")
    assert not set(text) & set("\x1b\x9b\u202e\r")
    if entry is _ACTION:
        assert not any(line.lstrip().startswith(("::", "##[")) for line in text.splitlines())
