"""What the doctor says of roles."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.facts import Role
from quorumshift.doctor.roles import hook_callers, roles
from tests.domain.doctor.fit_account import EXPECTED, GROUP, bare, fit
from tests.domain.doctor.pages import Case, case, compare

FIT = ("ecs.amazonaws.com", ())


def by_ecs(callers: dict[str, str], hook: tuple[str, tuple[str, ...]] | None = None) -> Case:
    """``callers``: function → role. ``hook``: whom the first role trusts, and what it is denied."""
    held = {**fit().roles, "deployment": Fact(Role("d", "arn:d", frozenset({FIT[0]})))}
    denied = dict(fit().denied)
    if hook:
        held |= {"hook": Fact(Role("h", "arn:h", frozenset({hook[0]}))), "hook 2": Fact()}
        denied |= {"hook": Fact(hook[1]), "hook 2": Fact()}
    group = Fact(replace(GROUP, hook_roles=frozenset(callers.items())))
    return case({"group": group, "roles": held, "denied": denied}, deployment={"engine": "ecs"})


def test_each_role_must_trust_its_service_and_be_allowed_its_work() -> None:
    cases = {
        "no role is named": case({"roles": {}, "denied": {}}),
        "only the stack of the service": case(replace(bare(), service=fit().service)),
        "adopted, and not looked for": case(
            bare(), adopt={"task_role": "arn:t", "execution_role": "arn:e"}
        ),
        "no role to simulate": case({"denied": {**fit().denied, "register": Fact()}}),
        "ECS deploys, with the role of CodeDeploy": case({}, deployment={"engine": "ecs"}),
        "ECS calls the hooks": by_ecs(dict.fromkeys(EXPECTED.hooks, "arn:h"), hook=FIT),
        "ECS cannot call the hooks": by_ecs(
            dict.fromkeys(EXPECTED.hooks, "arn:h"),
            hook=("lambda.amazonaws.com", ("lambda:InvokeFunction on a-hook is denied",)),
        ),
        "one hook has a role that is gone": by_ecs(
            {**dict.fromkeys(EXPECTED.hooks, "arn:h"), EXPECTED.hooks[-1]: "arn:other"}, hook=FIT
        ),
        "only a hook of the service's own": by_ecs({"smoke": "arn:its"}),
    }
    compare(roles, cases)


def test_roles_and_their_hooks_are_named_in_the_same_order_each_time() -> None:
    first, *others = sorted(EXPECTED.hooks)
    given = frozenset({(first, "arn:z"), *((one, "arn:a") for one in others)})
    facts = replace(fit(), group=Fact(replace(GROUP, hook_roles=given)))
    found = hook_callers(EXPECTED, facts)
    assert found == {"hook": ("arn:a", others), "hook 2": ("arn:z", [first])}
