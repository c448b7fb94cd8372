"""Tests that each ``console`` block in the manual matches what its commands really print.

``SITUATIONS`` maps each block to a function that sets up a simulated cluster, runs the block's
command lines and returns their output. In a block, a line with only ``…`` stands for any lines. The
fault ``bad:voter@0+120`` crashes a new node 120 seconds after it starts voting.
packages/guard/guard_tests/crash/world.py explains the other faults, and shapes such as
``static,hold``.

``static`` has one service per node. ``hold`` holds a failed deployment, and ``observes`` is
observe-only mode. With ``bad:crashes``, new tasks crash.
"""

import contextlib
import io
from pathlib import Path

import pytest

from guard_tests.servers.declared.fake_node import serve_fake_node
from guard_tests.simulations.accounts import RollingAccount
from guard_tests.simulations.daily_snapshots import open_terminal_with_snapshots
from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.playground import playground, use_playground_names
from guard_tests.simulations.terminal import GuardTerminal
from quorumshift.cli.commands.manual import split_sections
from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift.domain.messages import guard
from tests.adapters.aws.api import make_client_error
from tests.cli.running import run_in_account
from tests.docs.blocks import ROOT, is_excerpt, iter_code_blocks, parse_console_block
from tests.docs.playground_names import CLUSTER, GUARD
from tests.docs.sample_output import BLOCKS

pytestmark = pytest.mark.extended


def run_without_guard(lines, folder):
    """Run the commands against three unguarded services with ECS's default percentages."""
    account = RollingAccount("node-1", "node-2", "node-3")
    for name in account.services:
        account.percentages(name, 100, 200)
    responses, not_found = account._answers(), make_client_error("ResourceNotFoundException")
    account._answers = lambda: {**responses, "invoke": not_found}
    printed = (
        run_in_account(account, Path("quorumshift.toml"), *line.split())[1] for line in lines
    )
    return [text.replace("doctor --region us-east-1", "doctor") for text in printed]  # run adds it


def run_after_init(lines, folder):
    return run_without_guard(["init --from-service main/node-1,node-2,node-3", *lines], folder)[1:]


def make_guarded_runner(*, deploying_for=None):
    """Return a function that runs one command, optionally some seconds into a deployment."""

    def play(lines, folder):
        with playground("static", folder, "") as cli:
            if deploying_for is not None:
                cli.somebody_deploys()
                cli.wait(deploying_for)
            (line,) = lines
            cli.run(0, line)
        return [cli.printed.partition("\n")[2]]

    return play


def make_runner_after(*steps, shape="static", faults=""):
    """Return a function that applies ``steps`` to a guarded cluster and then runs the commands. A
    step is a function, or a number of seconds to wait."""

    def play(lines, folder):
        printed = []
        with playground(shape, folder, faults) as cli:
            for step in steps:
                step(cli) if callable(step) else cli.wait(step)
            for line in lines:
                cli.printed = ""
                cli.run(0, line)
                printed.append(cli.printed.partition("\n")[2])
            cli.world.watcher.wrong.clear()  # some examples lose the quorum on purpose
        return printed

    return play


def run_after_data_loss(lines, folder):
    with use_playground_names(), open_terminal_with_snapshots(folder) as (cli, data):
        data.content = bytes(1500 * 4096 + 32)  # etcd sends whole pages, and their SHA-256
        cli.wait(700)
        data.entries = 0
        cli.run(4, lines[0])
    return [cli.printed.partition("\n")[2]]


def make_hang_step(*numbers):
    return lambda cli: hang_services(cli, *(f"node-{number}" for number in numbers))


def run_against_declared_server(lines, folder):
    """Run the command with the page's own configuration, against a local fake node."""
    page = (block for block in iter_code_blocks() if block.page == "docs/servers/any-server.md")
    Path("quorumshift.toml").write_text(
        next(block.text for block in page if block.language == "toml")
    )
    with serve_fake_node() as node, contextlib.redirect_stdout(io.StringIO()) as printed:
        assert main(lines[0].replace("10.0.0.1:8080", node.address).split()) == 0
    return [printed.getvalue().replace("127.0.0.1", "10.0.0.1")]


RUNBOOK, CRASHES = "docs/guard/runbook.md", "bad:voter@0+120"
DEPLOYS, ENDS = GuardTerminal.somebody_deploys, GuardTerminal.until_ended
BAKING = make_guarded_runner(deploying_for=120)
SITUATIONS = {
    ("README.md", "Guard a running cluster", "init"): run_without_guard,
    ("docs/servers/any-server.md", "Guard your server", "raft"): run_against_declared_server,
    ("docs/guard/getting-started.md", "1. Describe the cluster", "init"): run_without_guard,
    ("docs/guard/getting-started.md", "3. Check the account", "doctor"): run_after_init,
    ("docs/guard/getting-started.md", "Observe, then guard", "status"): make_runner_after(
        60, lambda cli: cli.world.update_all(cli.world.register("v2")), 300, shape="static,observes"
    ),
    ("docs/guard/deploy.md", "Preview and follow", "plan"): make_guarded_runner(),
    (RUNBOOK, "A deployment is waiting", "status"): BAKING,
    (RUNBOOK, "A version was rolled back", "status"): make_runner_after(
        DEPLOYS, ENDS, shape="static,hold", faults="bad:crashes@0"
    ),
    (RUNBOOK, "A node is down", "status"): make_runner_after(make_hang_step(3), 60),
    (RUNBOOK, "The quorum is lost", "status"): make_runner_after(make_hang_step(2, 3), 60),
    (RUNBOOK, "A hotfix must go out now", "resume"): make_runner_after(DEPLOYS, 120),
    (RUNBOOK, "A hotfix must go out now", "status"): make_runner_after(
        make_hang_step(1, 2, 3), DEPLOYS, 120
    ),
    ("docs/guides/recovery.md", "Restore a snapshot by hand", "recover"): run_after_data_loss,
    (RUNBOOK, "The guard is broken", "status"): make_runner_after(make_hang_step(1, 2, 3), 60),
}
BLUE_GREEN = BLOCKS.pop(("docs/blue-green/getting-started.md", "4. Deploy", "deploy"))
"""Compared in tests/rehearsal/blue_green/test_documented_service.py."""
GUARD_EXAMPLE = BLOCKS.pop(("docs/guard/example.md", "A deployment", "watch"))
"""Compared in test_guard_transcript.py."""
SELFTESTS = [BLOCKS.pop(place) for place in list(BLOCKS) if place[2] == "selftest"]
"""Compared in tests/selftest."""


@pytest.mark.parametrize("place", BLOCKS, ids=": ".join)
def test_console_blocks_in_the_manual_match_the_real_output(place, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    lines, excerpts = zip(*parse_console_block(BLOCKS[place]), strict=True)
    for excerpt, printed in zip(excerpts, SITUATIONS[place](lines, tmp_path), strict=True):
        assert is_excerpt(excerpt, printed), printed


def test_the_examples_have_the_names_that_init_writes_in_the_tutorial(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    run_after_init([], tmp_path)
    written = load(tmp_path / "quorumshift.toml")
    assert (written.service.name, written.names.cluster) == (GUARD, CLUSTER)


def test_runbook_quotes_a_real_notification_and_has_the_sections_that_alerts_link_to(tmp_path):
    (shown_,) = (
        block for block in iter_code_blocks() if (block.page, block.language) == (RUNBOOK, "text")
    )
    with playground("static", tmp_path, CRASHES) as cli:
        cli.somebody_deploys()
        cli.until_ended()
        # Check the body of the last notification.
        assert cli.world.aws.messages[-1][2].startswith(f"{shown_.text}\n\n")
    named = (guard.WAITS, guard.ROLLED_BACK, guard.NODE_DOWN, guard.QUORUM_LOST)
    found = split_sections((ROOT / RUNBOOK).read_text())
    restores = ("data-was-lost", guard.NO_SNAPSHOT)
    assert [*found] == ["guard-runbook", *named, *restores, guard.HOTFIX, guard.BROKEN]


@pytest.mark.parametrize(
    ("excerpt", "fits"),
    [("a\nb\nc", True), ("…\nb\n…", True), ("a\nc", False), ("…\nb", False), ("c\n…\na", False)],
)
def test_excerpt_matches_only_if_omitted_lines_are_marked_with_an_ellipsis(excerpt, fits):
    assert is_excerpt(excerpt, "a\nb\nc\n") is fits
