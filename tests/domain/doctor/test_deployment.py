"""What the doctor says of who deploys, of alarms, functions and state machines."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.doctor.deployment import deployment
from quorumshift.doctor.diagnose import Fact, Facts, diagnose
from quorumshift.doctor.stage import NOT_YET
from tests.domain.doctor.fit_account import EXPECTED, OBSERVE, bare, fit
from tests.domain.doctor.pages import DENIED, Case, case, compare
from tests.domain.doctor.spoilt import function, group


def by_ecs() -> dict[str, Case]:
    ecs, hooks = {"engine": "ecs"}, EXPECTED.asked
    fewer = frozenset(one for one in hooks if one[0] != "POST_PRODUCTION_TRAFFIC_SHIFT")
    return {
        "by ECS": case(group(hooks=hooks), deployment=ecs),
        "by ECS, before the stacks": case(bare(), deployment=ecs),
        "by ECS, a hook is gone": case(group(hooks=fewer) | {"service": DENIED}, deployment=ecs),
        "by ECS, alarms off": case(group(hooks=hooks, alarms_off=True), deployment=ecs),
        "by ECS, alarms off, and one rings": case(
            group(hooks=hooks, alarms_off=True) | {"alarms": Fact({"slow": "ALARM", "ill": "OK"})},
            deployment=ecs,
        ),
        "by ECS, stripped of rules and of our hooks": case(
            group(production=frozenset(), test=frozenset(), hook_roles=frozenset({("a", "arn")})),
            deployment=ecs,
        ),
        "about to move to ECS": case({}, deployment={**ecs, "moved_from_codedeploy": True}),
    }


def adopted(facts: Facts | dict[str, Any], **more: Any) -> Case:
    adopt = {"service": True, "test_listener": "arn:listener/9090", **more}
    return case(facts, deployment={"engine": "ecs"}, adopt=adopt)


def adopted_from_ecs() -> dict[str, Case]:
    roles = frozenset({("smoke", "arn:its"), (EXPECTED.hooks[0], "arn:ours")})
    guarded = group(hooks=EXPECTED.asked, hook_roles=roles)
    return {
        "adopted, and it rolls": adopted(group(production=frozenset())),
        "adopted, before the first deployment": adopted(group(test=frozenset(), alarms=())),
        "adopted, tests on another listener": adopted(group(test=frozenset({"arn:other"}))),
        "adopted, with a hook of its own": adopted(guarded, hook_roles=("arn:its",)),
        "adopted, the role of its hook is not named": adopted(guarded),
        "adopted, one of two roles is named": adopted(
            group(hooks=EXPECTED.asked, hook_roles=roles | {("more", "arn:more")}),
            hook_roles=("arn:its",),
        ),
        "adopted, the test rule is gone": adopted(group(hooks=EXPECTED.asked, test=frozenset())),
    }


@pytest.mark.parametrize(
    ("deploys", "service", "of_ecs", "by_rule"),
    [
        ({}, True, False, False),
        ({"engine": "ecs"}, False, False, True),
        ({"engine": "ecs"}, True, True, True),
        ({"engine": "ecs", "moved_from_codedeploy": True}, True, False, False),
    ],
)
def test_rules_move_the_traffic_of_a_service_that_was_always_of_ecs(
    deploys: dict[str, Any], service: bool, of_ecs: bool, by_rule: bool
) -> None:
    expected, _ = case({}, deployment=deploys, adopt={"service": service})
    assert (expected.configuration.adopted_from_ecs, expected.by_rule) == (of_ecs, by_rule)


def test_an_adopted_service_of_ecs_is_no_sign_of_our_stack() -> None:
    groups = diagnose(*adopted(replace(bare(), **group(alarms=()))))
    (checks,) = (one.checks for one in groups if one.name == "deployment")
    assert [one.name for one in checks if one.state == "ng"] == []
    assert (checks[0].name, checks[0].seen) == ("lifecycle hooks", NOT_YET)


def test_all_that_deploys_must_be_there_and_belong_to_the_service() -> None:
    unread = dict.fromkeys(("listeners", "targets", "alarms", "active"), DENIED)
    own = {"smoke": Fact(OBSERVE), "new": Fact(replace(OBSERVE, trouble="Pending"))}
    cases = {
        "an empty group": case(group(services=(), targets=frozenset())),
        "production on the test listener": case(group(production=frozenset({"arn:listener/9090"}))),
        "only the group may be read": case(unread),
        "alarms were not looked for": case({"alarms": Fact()}),
        "one function may not be read": case(function("app-observe", DENIED)),
        "before the stacks, functions may not be read": case(
            replace(bare(), functions=dict.fromkeys(EXPECTED.functions, DENIED))
        ),
        "functions of the team": case({"own_functions": own}),
        "a state machine is deleted": case(
            {"machines": {**fit().machines, "app-deploy": Fact("DELETING")}}
        ),
    }
    compare(deployment, cases | by_ecs() | adopted_from_ecs())
