"""Runs every command in an 80-column colour terminal, and checks its output, layout and exit code.

A new command needs an entry in ``GUARD_COMMANDS`` or ``BLUE_GREEN_COMMANDS``. After a failure, read
``screens.log`` in the test's folder. ``HOSTILE`` is a string of terminal control sequences, which
the CLI must escape.
"""

import argparse
import contextlib
import re
import shlex
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

import pytest

from quorumshift.cli.main import build_parser
from quorumshift_rehearsal.samples import ETCD
from tests.rehearsal.quick_config import write_quick_config
from tests.terminal_display.screen import ESCAPED, HOSTILE, Screen, find_display_faults

pytestmark = pytest.mark.extended


class CommandCase(NamedTuple):
    """A command to run, and its expected results.

    ``shows``: a regex that the output must match.
    ``code``: the exit code.
    ``answer``: the reply to confirmation prompts.
    ``laid_out``: whether the output must fit the terminal's width.
    """

    line: str
    shows: str
    code: int = 0
    answer: str = "y"
    laid_out: bool = True


ESCAPED_PATTERN = re.escape(ESCAPED)
INITIATOR = "--initiator ada.lovelace@analytical-engine.build.example.com"
REASON = f"'{HOSTILE} because the new version answers slowly, and the night shift has gone home'"
UNTIL_APPROVAL = f"{INITIATOR} --approval --wait-until approval"
NO_GUARD = "guard node not found in us-east-1.* `quorumshift install`"

PLAYGROUND = CommandCase("rehearse --playground", "Ctrl-C")
GUARD_COMMANDS = (
    CommandCase("status", "`quorumshift list`.* --name NAME", 2),
    CommandCase("selftest", "an estimated .* nothing was created", 4, answer="n"),
    CommandCase("selftest --quick", "Passed: "),
    CommandCase("list", "quorumshift init --from-service main/node-1,node-2,node-3"),
    CommandCase(
        "init --from-service main/node-1,node-2,node-3 --email on-call@example.com",
        "Created quorumshift.toml",
    ),
    CommandCase("status", NO_GUARD, 1),
    CommandCase("plan", "No guard is installed", 1),
    CommandCase("doctor", "0 FAIL"),
    CommandCase("policy on-call", "ecs:UpdateTaskProtection", laid_out=False),
    CommandCase("probe", "protected"),
    CommandCase("probe protected", "cancelled; nothing was created", 4, answer="n"),
    CommandCase("manual", "runbook"),
    CommandCase("schema status", "nextCommand", laid_out=False),
    CommandCase("complete bash", "uninstall", laid_out=False),
    CommandCase("package", r"\.zip"),
    CommandCase("synth --format terraform", "Generated quorumshift-guard"),
    CommandCase("install", "node-3 .* Guarded: 3 of 3"),
    CommandCase("doctor --all", "0 FAIL"),
    CommandCase("list", "node main yes 3 of 3"),
    CommandCase("verify --guard node", r"voters node-\d, node-\d, node-\d; leader node-\d"),
    CommandCase("plan", "release node-1"),
    CommandCase(
        f"unlock node-1 --for 47h30 {INITIATOR} --reason {REASON}", "unlocked node-1 until"
    ),
    CommandCase("status", "unlocked node-1 until"),
    CommandCase("resume", "lock"),
    CommandCase(f"deploy --image v2 {UNTIL_APPROVAL}", "Reached approval"),
    CommandCase(f"pause {INITIATOR} --reason {REASON}", "will pause before the next node"),
    CommandCase("status", "waits for"),
    CommandCase(f"approve {INITIATOR} --comment {REASON}", "approved by ada"),
    CommandCase("resume --no-wait", "resumed"),
    CommandCase("resume --skip baking --no-wait", "If you skip the baking rule"),
    CommandCase("watch", "╭─ Deployed"),
    CommandCase("status", r"tag v2, \S+@sha256:[0-9a-f]{64}"),
    CommandCase(f"rollback {UNTIL_APPROVAL}", "Reached approval"),
    CommandCase(f"reject {INITIATOR} --comment {REASON}", "rejected by ada"),
    CommandCase("watch", "╭─ Rolled back", 3),
    CommandCase(f"deploy --image bad {UNTIL_APPROVAL}", "Reached approval"),
    CommandCase(f"stop {INITIATOR} --reason {REASON}", "StoppedByRequest", 3),
    CommandCase("history", r"stopped by ada.*\\x9b2J\\u202e"),
    CommandCase("history --actions", r"pause r-\w+ ada.*\\x9b2J\\u202e"),
    CommandCase("report", r"\.html"),
    CommandCase("logs --grep no-such-line", "No lines found"),
    CommandCase("wait -- true", "Unchanged"),
    CommandCase("replace node-2", "Replaced"),
    CommandCase("uninstall", "Removed"),
)
BLUE_GREEN_COMMANDS = (
    CommandCase("doctor --all", "0 FAIL"),
    CommandCase("status", "tag v2"),
    CommandCase("verify", "Healthy"),
    CommandCase("recover", "The cluster has a quorum"),
    CommandCase("snapshot", "snapshots are off", 2),
    CommandCase("user billing", "needs raft.secure", 2),
    CommandCase("plan", "promote g1"),
    CommandCase("watch", "╭─ Deployed"),
    CommandCase("history", "Deployed"),
    CommandCase("rollback", "cancelled; nothing was started", 4, answer="n"),
    CommandCase("replace b1", "cancelled at the prompt", 4, answer="n"),
)
RAFT_CHECK = CommandCase("raft check", ESCAPED_PATTERN, 4)


class Session:
    """Runs commands in one folder. ``faults`` collects their problems, so that one run reports them
    all."""

    def __init__(self, folder):
        self.folder, self.variables, self.faults = folder, {}, []

    @contextlib.contextmanager
    def running(self, typed, *extra_arguments):
        screen = Screen(
            [*shlex.split(typed.line), *extra_arguments], self.folder, self.variables, typed.answer
        )
        try:
            yield screen
        finally:
            screen.close()
            with (self.folder / "screens.log").open("a") as log:
                log.write(f"$ {typed.line!r}\n{screen.text}\n")
        problems = find_display_faults(screen.received, laid_out=typed.laid_out)
        if not re.search(typed.shows, " ".join(screen.text.split())):
            problems.append(f"it does not show {typed.shows}")
        self.faults += [f"{typed.line.split()[0]}: {fault}" for fault in problems]

    def run(self, typed, *extra_arguments):
        with self.running(typed, *extra_arguments) as screen:
            if (code := screen.wait()) != typed.code:
                self.faults.append(f"{typed.line!r} exits with {code}: {screen.text[-2000:]}")
        return screen

    @contextlib.contextmanager
    def account_of(self, rehearsal, *extra_arguments):
        """Keep a rehearsal running, and point later commands at its simulated AWS account."""
        with self.running(rehearsal, *extra_arguments) as screen:
            screen.wait_for(rehearsal.shows)
            self.variables |= re.findall(r"(AWS_\w+)=(\S+)", screen.text)
            assert "AWS_ENDPOINT_URL" in self.variables
            yield screen


def test_every_cli_command_has_a_terminal_test_case():
    (commands,) = (
        one for one in build_parser()._actions if isinstance(one, argparse._SubParsersAction)
    )
    every = (PLAYGROUND, *GUARD_COMMANDS, *BLUE_GREEN_COMMANDS, RAFT_CHECK)
    assert {typed.line.split()[0] for typed in every} == {*commands.choices}


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.guard
def test_guard_commands_display_correctly_from_init_to_uninstall(tmp_path):
    session = Session(tmp_path)
    with session.account_of(PLAYGROUND):
        for typed in GUARD_COMMANDS:
            session.run(typed)
    assert not session.faults, "\n".join(session.faults)


@pytest.mark.slow
def test_commands_display_correctly_after_a_blue_green_deployment(tmp_path):
    session, file = Session(tmp_path), write_quick_config(ETCD, tmp_path)
    with session.account_of(
        CommandCase("rehearse --keep --rate 20", "logs: "), "--config", file
    ) as kept:
        (file,) = re.findall(r"quorumshift status --config (\S+)", kept.text)
        for typed in BLUE_GREEN_COMMANDS:
            session.run(typed, "--config", file)
    assert not session.faults, "\n".join(session.faults)


@pytest.mark.parametrize("command", ["status", pytest.param("synth", marks=pytest.mark.slow)])
def test_control_characters_in_the_config_path_are_escaped_in_the_error(command, tmp_path):
    session = Session(tmp_path)
    session.run(CommandCase(command, ESCAPED_PATTERN, 2, laid_out=False), "--config", HOSTILE)
    assert session.faults == []


class HostileNode(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(500)
        self.end_headers()
        self.wfile.write(f"{HOSTILE} is what this node says".encode())


@pytest.mark.parametrize(
    ("variables", "is_red"), [({}, True), ({"NO_COLOR": "1"}, False), ({"TERM": "dumb"}, False)]
)
def test_a_servers_control_codes_are_escaped_and_cli_colours_appear_unless_disabled(
    tmp_path, variables, is_red
):
    session = Session(tmp_path)
    session.variables = variables
    with ThreadingHTTPServer(("127.0.0.1", 0), HostileNode) as node:
        threading.Thread(target=node.serve_forever).start()
        try:
            screen = session.run(RAFT_CHECK, f"127.0.0.1:{node.server_port}")
        finally:
            node.shutdown()
    assert not session.faults, screen.text
    assert ("\x1b[31;1mFAIL\x1b[0m" in screen.received) is is_red
