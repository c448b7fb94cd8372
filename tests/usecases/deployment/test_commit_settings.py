"""Tests that a commit's code is deployed with the commit's task settings, or not at all.

``install`` updates the stack with these variables, and ``push`` deploys a new image from a commit
that has them. ``edit_by_hand`` deploys an operator's copy of the serving revision.
"""

import itertools
import re
from dataclasses import replace

import pytest
from moto import mock_aws

from quorumshift.config import load
from quorumshift.config.safeguards import hash_task_settings
from quorumshift.domain.errors import InvalidRequest
from tasks import register_task_definition
from tests.synthesized import SMALLEST
from tests.usecases.deployment.revision_account import Account

pytestmark = pytest.mark.extended

DATABASE = {"DB_HOST": "db.example.internal"}


def hash_variables(variables):
    configuration = load(SMALLEST)
    service = replace(configuration.service, environment=variables)
    return hash_task_settings(replace(configuration, service=service))


class Team(Account):
    def __init__(self):
        super().__init__("old")
        self._commits = (f"{number}" * 7 for number in itertools.count(1))
        self.live = self.install()

    def install(self, **variables):
        return self.record(self.update_old_stack(**variables), hash_variables(variables))

    def push_commit(self, request=None, **variables):
        """Return the deployment's warnings."""
        self.built = self.push(commit := next(self._commits))
        source = {"repository": "team/app", "commit": commit}
        request = {"source": source, "taskSettings": hash_variables(variables)} | (request or {})
        warnings = self.deploy(**request).warns
        assert self.runs == self.built
        return warnings

    def edit_by_hand(self, **variables):
        environment = [{"name": name, "value": value} for name, value in variables.items()]
        image = self.definitions.image(self.live)
        self.deploy(taskDefinition=self.register(image, environment=environment))


@pytest.fixture
def team(monkeypatch):
    with mock_aws():
        created = Team()
        monkeypatch.setattr(register_task_definition, "wiring", lambda: created)
        yield created


@pytest.mark.parametrize(
    ("installed", "committed"),
    [({}, DATABASE), (DATABASE, {}), ({"DB_HOST": "other.example.internal"}, DATABASE)],
    ids=["added", "removed", "changed"],
)
def test_a_commit_is_refused_until_the_stacks_have_its_settings(team, installed, committed):
    team.install(**installed)
    team.push_commit(**installed)
    with pytest.raises(InvalidRequest, match=r"DB_HOST\. Run `quorumshift install`") as refusal:
        team.push_commit(**committed)
    assert "example.internal" not in str(refusal.value)
    team.install(**committed)
    assert team.push_commit(**committed) == ""
    assert (team.variables, team.pending) == (committed, "")


def test_a_commit_after_a_rollback_gets_its_settings_again(team):
    team.push_commit()
    team.install(**DATABASE)
    team.push_commit(**DATABASE)
    team.deploy(taskDefinition="previous", taskSettings=hash_variables({"OTHER": "1"}))
    team.deploy(initiator="schedule")
    assert team.variables == {}
    team.push_commit(**DATABASE)
    assert team.variables == DATABASE


@pytest.mark.parametrize("edited", [DATABASE | {"LEVEL": "debug"}, {}], ids=["added", "reverted"])
def test_later_commits_keep_what_an_operator_deployed_by_hand(team, edited):
    team.install(**DATABASE)
    team.push_commit(**DATABASE)
    team.edit_by_hand(**edited)
    for _ in range(2):
        team.push_commit(**DATABASE)
        assert team.variables == edited


def test_a_commit_can_return_to_earlier_settings(team):
    team.install(**DATABASE)
    team.deploy(applySettings=True)
    team.install()
    team.push_commit()
    assert team.variables == {}


@pytest.mark.parametrize("is_edited_first", [True, False])
def test_new_settings_neither_replace_an_operators_nor_get_lost(team, is_edited_first):
    steps = [lambda: team.edit_by_hand(LEVEL="debug"), lambda: team.install(**DATABASE)]
    for step in steps if is_edited_first else reversed(steps):
        step()
    with pytest.raises(InvalidRequest, match="matches none of the stack's revisions") as refusal:
        team.push_commit(**DATABASE)
    advice = r"`quorumshift deploy --task-definition (\S+) --source (\S+)@(\S+)`"
    revision, repository, commit = re.search(advice, str(refusal.value)).groups()
    team.deploy(taskDefinition=revision, source={"repository": repository, "commit": commit})
    assert (team.runs, team.variables) == (team.built, DATABASE)


def test_a_commit_is_deployed_once_the_operators_revision_has_its_settings(team):
    team.install(**DATABASE)
    team.edit_by_hand(LEVEL="debug", **DATABASE)
    team.push_commit(**DATABASE)
    assert team.variables == DATABASE | {"LEVEL": "debug"}


def test_a_task_definition_file_keeps_its_own_settings(team):
    own = team.register("pending", environment=[{"name": "LEVEL", "value": "debug"}])
    with pytest.raises(InvalidRequest, match="differ in"):
        team.push_commit({"taskDefinition": own}, **DATABASE)
    team.install(**DATABASE)
    team.push_commit({"taskDefinition": own}, **DATABASE)
    assert team.variables == {"LEVEL": "debug"}


@pytest.mark.parametrize("deleted", ["earlier", "latest"])
def test_a_commit_is_refused_if_a_deleted_revision_hides_what_changed(team, monkeypatch, deleted):
    team.push_commit()
    team.install(**DATABASE)
    find, gone = team.definitions.find, {"earlier": (1, 2), "latest": (4,)}[deleted]
    monkeypatch.setattr(team.definitions, "find", lambda n: None if n in gone else find(n))
    with pytest.raises(InvalidRequest, match=r"matches none|was deleted"):
        team.push_commit(**DATABASE)


def test_a_commit_is_refused_if_the_stacks_recorded_no_settings(team):
    team.update_stack()
    with pytest.raises(InvalidRequest, match="no record of their task settings"):
        team.push_commit()


def test_a_value_that_only_the_cdk_app_knows_is_not_compared(team):
    team.record(team.update_old_stack(**DATABASE), hash_variables({"DB_HOST": "${Token[TOKEN.7]}"}))
    team.push_commit()
    assert team.variables == DATABASE
