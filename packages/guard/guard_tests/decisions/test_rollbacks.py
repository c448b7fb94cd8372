"""Tests which action returns each service to the good version.

``Abandon`` asks ECS to roll back, which keeps the old tasks. ``Deploy`` starts a new ECS
deployment.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.
"""

from dataclasses import replace

from guard_tests.contexts import parametrize_by_id
from guard_tests.situations import build_record, service, version, with_deployment
from quorumshift_guard.decisions.rollbacks import (
    list_rollback_attempts,
    plan_withdrawals,
    send_back,
)
from quorumshift_guard.model.actions import Abandon, Deploy, RegisterVersion
from quorumshift_guard.model.events import Outcome
from quorumshift_guard.model.state import GuardState

BAD = build_record(failed_deployment_ids=("new1", "good1"), message="it crashed")
SAFE = {"deploymentConfiguration": {"maximumPercent": 100}}
ABANDON = Abandon(node="s0", why="it crashed")
DEPLOY = Deploy(
    RegisterVersion(version("good0")),
    if_full=ABANDON,
    replaces=version("new1").revision,
    node="s0",
    why="Rollback: it crashed",
)
ABANDON_OR_DEPLOY = replace(ABANDON, otherwise=DEPLOY, no_newer_than=100)


def plan_rollback(text, record=BAD, percentages=None, *, has_twins=False):
    """Return the rollback action for a service whose first task's deployment is completed."""
    service_state = with_deployment(
        service(text, desired=1), text.split()[0], rolloutState="COMPLETED"
    )
    return send_back(GuardState(), record, service_state, percentages or {}, has_twins=has_twins)


@parametrize_by_id(
    "text, keys, action",
    {
        "untouched": ("good0", {"percentages": SAFE}, None),
        "on its way back": ("new1 good2 > good2", {"has_twins": True}, None),
        "a restart has failed": ("good0 > good1", {}, ABANDON),
        "a restart is over": ("good1", {}, None),
        "an old task is left": ("good0 new1 > new1", {}, ABANDON_OR_DEPLOY),
        "none is left": ("new1", {}, DEPLOY),
        "ECS would return to another version": ("fix0 > new1", {}, DEPLOY),
        "twins": ("good0 new1 > new1", {"has_twins": True}, DEPLOY),
        "twins of a restart": (
            "good0 good1 > good1",
            {"has_twins": True},
            replace(DEPLOY, replaces=version("good1").revision),
        ),
        "twins in another service": ("good0 > new1", {"has_twins": True}, ABANDON_OR_DEPLOY),
        "unsafe percentages": (
            "good0 > new1",
            {"percentages": SAFE},
            replace(DEPLOY, parameters=SAFE),
        ),
    },
)
def test_a_service_keeps_its_old_tasks_where_that_is_safe(text, keys, action):
    assert plan_rollback(text, **keys) == action


@parametrize_by_id("good, limit", {"a tag": ("good0", 100), "a digest": ("pin0", None)})
def test_ecs_rollback_must_reuse_an_existing_deployment_unless_the_image_is_pinned(good, limit):
    """A deployment created after ``new1`` (second 100) would resolve the tag again."""
    assert plan_rollback(f"{good} > new1", build_record(good=good)).no_newer_than == limit


def test_withdrawal_abandons_the_deployment_with_a_reason():
    why = "Withdrawing the deployment before the locks expire, because ECS is not renewing them."
    assert plan_withdrawals(Outcome(GuardState(), withdraws=("s1",))) == [
        Abandon(node="s1", why=why)
    ]


WITH_VOLUME = replace(DEPLOY, parameters={**SAFE, "volumeConfigurations": []})
WITHOUT_VOLUME = (replace(DEPLOY, parameters=SAFE), ("volumeConfigurations",))


@parametrize_by_id(
    "action, reverts_revision, retries",
    {
        "ECS's own rollback": (ABANDON, True, []),
        "a deployment": (WITH_VOLUME, True, [WITHOUT_VOLUME]),
        "either": (replace(ABANDON, otherwise=WITH_VOLUME), True, [WITHOUT_VOLUME]),
        "only the volume changed": (WITH_VOLUME, False, []),
    },
)
def test_a_rollback_is_retried_without_a_rejected_setting(action, reverts_revision, retries):
    assert list_rollback_attempts(action, reverts_revision=reverts_revision) == [
        (action, ()),
        *retries,
    ]
