"""What the doctor says of who deploys, of alarms, functions and state machines."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.doctor import Fact
from quorumshift.domain.doctor.deployment import deployment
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
        "about to move to ECS": case({}, deployment={**ecs, "moved_from_codedeploy": True}),
    }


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
    compare(deployment, cases | by_ecs())
