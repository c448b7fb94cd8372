"""Tests that commands, pages and notifications show the installed environment, never the file's.

The simulated guard's ``quorumshift.toml`` has the default name, ``prod``. Its stacks are
``staging``.
"""

import json
from dataclasses import replace
from types import SimpleNamespace

import pytest

from guard_tests.crash.world import KINDS, RollingWorld
from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.terminal import terminal
from quorumshift.domain.serialization import from_json
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.render.github import format_job_summary
from tests.crash.faults import read
from tests.report.recorded import replay_recording
from tests.report.screens import build_latest_scene

pytestmark = pytest.mark.extended


@pytest.fixture
def staging(monkeypatch):
    """Make the Lambda functions belong to staging."""
    make_settings = RollingWorld._make_settings
    monkeypatch.setattr(
        RollingWorld,
        "_make_settings",
        lambda *arguments: replace(make_settings(*arguments), environment_name="staging"),
    )


@pytest.fixture
def decline(monkeypatch):
    """Answer every prompt with no."""
    monkeypatch.setattr("tests.cli.simulated.terminal._Stream.isatty", lambda _: True)
    monkeypatch.setattr("sys.stdin", SimpleNamespace(isatty=lambda: True, readline=lambda: "n\n"))


def start_baking(cli):
    cli.somebody_deploys()
    cli.wait(120)


def hang_a_node(cli):
    hang_services(cli, "node-3")
    cli.wait(60)


def hold_a_deployment(cli):
    (fault,) = read("bad:crashes@0", KINDS)
    cli.world.deeds.do(fault)
    cli.somebody_deploys()
    cli.until_ended()


@pytest.mark.parametrize(
    ("prepare", "command", "question"),
    [
        (None, "deploy --image v2", "Start this deployment?"),
        (None, "replace node-2", "Replace the node in service node-2?"),
        (None, "unlock --all --reason test", "Unlock "),
        (None, "resume --accept-cluster", "Accept this cluster?"),
        (None, "probe protected", "Run the probe?"),
        (hang_a_node, "replace node-3", "Stop the task?"),
        (start_baking, "resume --skip baking", "Skip this rule"),
        (hold_a_deployment, "resume", "Replace the remaining nodes anyway?"),
    ],
)
def test_previews_and_prompts_name_the_installed_environment(
    tmp_path, decline, prepare, command, question
):
    with terminal("static,hold", tmp_path) as cli:
        cli.install_stack("staging")
        if prepare:
            prepare(cli)
        printed = cli.run(4, command)
    preview, prompt, _ = printed.partition(f"[staging] {question}")
    assert prompt, printed
    assert ("env staging" if "--image" in command else "Environment: staging") in preview


def test_read_only_commands_show_the_installed_environment(tmp_path):
    with terminal("static", tmp_path) as cli:
        cli.install_stack("staging")
        assert "env staging quorum OK" in cli.run(0, "status")
        assert "Environment: staging" in cli.run(0, "plan")
        assert cli.json(0, "status")["environment"] == "staging"
        assert cli.json(0, "deploy --dry-run")["preview"]["environment"] == "staging"


def test_approve_names_the_environment(tmp_path):
    with terminal("static,asks", tmp_path) as cli:
        cli.install_stack("staging")
        start_baking(cli)
        assert "Environment: staging Deployment" in cli.run(0, "approve")


def test_an_unknown_environment_is_not_taken_from_the_file(tmp_path, decline):
    with terminal("static", tmp_path) as cli:
        for code, command in [(0, "status"), (0, "plan"), (4, "deploy"), (4, "replace node-2")]:
            assert "prod" not in cli.run(code, command)
        assert cli.json(0, "status")["environment"] == ""


def read_report_environment(cli):
    file = cli.folder / "report.html"
    cli.run(0, f"report --file {file}")
    data = file.read_text("utf-8").partition('id="data">')[2].partition("</script>")[0]
    return json.loads(data)["environment"]


def test_a_deployment_reports_the_environment_that_it_ran_in(tmp_path, staging):
    with terminal("static", tmp_path) as cli:
        cli.somebody_deploys()
        cli.until_ended()
        assert "env staging execution" in cli.run(0, "watch")
        assert read_report_environment(cli) == "staging"
        (record,) = cli.json(0, "history")
        scene = replace(
            build_latest_scene(replay_recording("deployed")),
            record=from_json(ExecutionRecord, record),
        )
        assert format_job_summary(scene).startswith("## ✅ staging · Deployed")
        aws = cli.world.aws
        assert [subject for _, subject, _ in aws.messages] == [
            "shop: started [staging]",
            "shop: deployed [staging]",
        ]
        assert all(body.endswith("\n\nEnvironment: staging\n") for _, _, body in aws.messages)
        assert {attributes["environment"] for attributes in aws.attributes} == {"staging"}


def test_the_page_of_an_execution_without_an_environment_shows_the_installed_one(tmp_path):
    with terminal("static", tmp_path) as cli:
        start_baking(cli)
        assert read_report_environment(cli) == ""
        cli.install_stack("staging")
        assert read_report_environment(cli) == "staging"
