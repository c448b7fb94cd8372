"""Tests that printed commands still work for an execution that was named in the console."""

import re
import shlex

import pytest

from quorumshift.cli.main import build_parser
from quorumshift.domain.deployment.ownership import describe_busy_owner
from quorumshift.domain.messages.commands import address_command
from quorumshift.domain.messages.failure import suggest_command
from quorumshift.domain.messages.unfinished_release import UnfinishedRelease
from tests.cli.action.simulated_jobs import GUARD, open_pipeline
from tests.crash.machines import ARNS, DEPLOY

NAMES = pytest.mark.parametrize("name", ["ada's-fix(2)", "-hotfix"])


def parse_execution(line):
    _, *words = shlex.split(line)
    return build_parser(words[0]).parse_args(words).execution


@NAMES
def test_advice_about_an_execution_selects_that_execution(name):
    text = describe_busy_owner(name, "") + UnfinishedRelease(name, "", True).explain("", "")
    lines = [*re.findall("`(.*?)`", text), suggest_command("report", name, "").line]
    lines += [address_command(line, ARNS[DEPLOY]) for line in lines]
    assert [parse_execution(line) for line in lines] == [name] * 8


@pytest.mark.extended
@NAMES
@pytest.mark.guard
def test_status_and_watch_print_commands_that_select_the_execution(name, tmp_path):
    with open_pipeline(GUARD, tmp_path) as pipeline:
        pipeline.start(name, image=pipeline.push())
        pipeline.sleep(10)
        text = pipeline.cli.run(0, "status") + pipeline.cli.run(1, "watch --timeout 5s")
        lines = re.findall("`(quorumshift (?:watch|stop) .*?)`", text)
        lines.append(pipeline.cli.json(0, "status")["execution"]["next"])
    assert len(lines) >= 4
    assert {parse_execution(line) for line in lines} == {name}
