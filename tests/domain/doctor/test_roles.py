"""What the doctor says of roles."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.domain.doctor import Fact
from quorumshift.domain.doctor.roles import roles
from tests.domain.doctor.fit_account import bare, fit
from tests.domain.doctor.pages import case, compare


def test_each_role_must_trust_its_service_and_be_allowed_its_work() -> None:
    cases = {
        "no role is named": case({"roles": {}, "denied": {}}),
        "only the stack of the service": case(replace(bare(), service=fit().service)),
        "adopted, and not looked for": case(
            bare(), adopt={"task_role": "arn:t", "execution_role": "arn:e"}
        ),
        "no role to simulate": case({"denied": {**fit().denied, "register": Fact()}}),
        "ECS deploys, with the role of CodeDeploy": case({}, deployment={"engine": "ecs"}),
    }
    compare(roles, cases)
