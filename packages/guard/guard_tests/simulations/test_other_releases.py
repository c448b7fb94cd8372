"""Tests the rule for which releases work together, with a simulated guard's commands.

``static,outside`` is one service per node, which another tool deploys (see ``terminal.py``). The
first argument of ``run`` is the exit code, where 4 is a refusal. The guard's code is always the
current one, so ``tests/releases/test_old_guard.py`` repeats this with a real older guard.
"""

from dataclasses import replace
from functools import partial
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from guard_tests.simulations.override_scenarios import list_locked_services
from guard_tests.simulations.scenarios import DEPLOY, NEW, OLD, cluster
from guard_tests.simulations.test_denied_commands import deny_to_cli
from quorumshift.adapters.aws.functions import ObserveFunction
from quorumshift.cli.live_page import WebView
from quorumshift.cli.service import Service
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.releases import VERSION, StackRelease
from quorumshift_guard.cli.install import GuardInstaller
from tests.adapters.aws.api import make_client_error

pytestmark = pytest.mark.extended

__all__ = ["cluster"]

OLD_STACKS = "Nothing was changed. The stacks run quorumshift 0.9.0, but"


def report_release(monkeypatch, release):
    """Change the release in the ``Observe`` function's responses to the CLI."""
    observe = ObserveFunction.observe
    monkeypatch.setattr(
        ObserveFunction,
        "observe",
        lambda *given, **named: replace(observe(*given, **named), release=release),
    )


def test_an_old_guards_deployment_can_be_watched_but_not_changed(cluster):
    cli = cluster("static,outside")
    cli.install_stack(version="0.9.0")
    cli.somebody_deploys()
    cli.wait(60)
    for command in (
        *("status", "verify", "plan", "stop", "pause", "approve", "reject"),
        *("resume --skip baking --yes", "rollback --yes", "replace 10.0.0.1 --yes", DEPLOY),
    ):
        assert OLD_STACKS in cli.run(4, command), command
    cli.run(0, "watch")
    assert cli.revisions() == NEW
    assert "deployed" in cli.run(0, "history").lower()
    cli.run(0, f"report -o {cli.folder}/page.html")


def test_an_old_guards_nodes_can_be_unlocked(cluster):
    cli = cluster("static")
    cli.wait(610)
    cli.install_stack(version="0.9.0")
    assert list_locked_services(cli)
    cli.run(0, "unlock --all --yes")
    assert list_locked_services(cli) == []
    cli.world.watcher.wrong.pop("exposed")  # as the operator has asked


@pytest.mark.parametrize(
    ("release", "refusal"),
    [
        (StackRelease("0.9.0"), OLD_STACKS),
        (None, "The stacks run quorumshift 0.1.0"),
        (StackRelease("9.1.0", oldest_supported="9.0.0"), "needs a CLI of 9.0.0 or later"),
    ],
)
def test_without_the_template_observe_reports_the_release(cluster, monkeypatch, release, refusal):
    cli = cluster("static")
    report_release(monkeypatch, release)
    assert refusal in cli.run(4, DEPLOY)
    assert cli.revisions() == OLD


@pytest.mark.parametrize(("oldest", "code"), [(VERSION, 0), ("9.0.0", 4)])
def test_newer_stacks_decide_whether_this_cli_may_operate_them(cluster, monkeypatch, oldest, code):
    cli = cluster("static")
    cli.install_stack(version="9.1.0")
    report_release(monkeypatch, StackRelease("9.1.0", oldest_supported=oldest))
    cli.run(code, "verify")


def test_a_rollback_goes_ahead_if_the_version_cannot_be_read(cluster):
    cli = cluster("static,outside")
    cli.somebody_deploys()
    cli.wait(120)
    deny_to_cli(cli, "lambda", "invoke", "lambda:InvokeFunction")
    assert "Continuing without checking the stacks' version" in cli.run(0, "stop --no-wait")
    cli.wait(1500)
    assert cli.revisions() == OLD


def test_unlock_warns_that_a_guard_without_a_table_may_lock_the_nodes_again(cluster):
    cli = cluster("static")
    cli.wait(610)
    cli.install_stack(version="0.3.0")
    missing = Mock(side_effect=make_client_error("ResourceNotFoundException"))
    cli.world.aws.operations["dynamodb"]["get_item"] = missing
    assert "it will lock the nodes again" in cli.run(0, "unlock --all --yes")
    cli.world.watcher.wrong.pop("exposed")  # as the operator has asked


def build_service(version, running=False):
    execution = SimpleNamespace(name="r-1", running=running)
    options = SimpleNamespace(config=None, region=None, profile=None, guard=None, name=None)
    wiring = Mock(executions=Mock(latest=lambda: execution))
    return Mock(stack_version=version, options=options, wiring=wiring)


@pytest.mark.parametrize(
    ("version", "running", "is_refused"),
    [("0.9.0", True, True), ("0.9.0", False, False), (VERSION, True, False), ("", True, False)],
)
def test_install_waits_only_for_an_old_guards_running_deployment(version, running, is_refused):
    installer = SimpleNamespace(service=build_service(version, running))
    assert ("execution r-1 is running" in GuardInstaller.check_upgrade(installer)) is is_refused


def test_the_live_pages_buttons_are_refused_too():
    service = build_service("0.9.0")
    service.why_other_release = partial(Service.why_other_release, service)
    with pytest.raises(QuorumshiftError, match=OLD_STACKS):
        WebView._act(SimpleNamespace(_service=service), "stop")
    service.stopping.assert_not_called()


def test_a_watch_starts_afresh_if_it_cannot_read_its_previous_round(cluster):
    """A watch isn't a deployment, so it may be running while an old guard is upgraded."""
    cli = cluster("static")
    event = {"execution": {"name": "watch-1"}, "repair": {"polls": 7, "observation": "old"}}
    call = cli.world.hub.spawn(lambda: cli.world.functions.call("Repair", event))
    cli.until(lambda: call.over)
    assert (call.error, call.value["polls"]) == (None, 1)
