"""What the doctor says of the ECS service and its task definition."""

from __future__ import annotations

from dataclasses import replace

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.service import service
from tests.domain.doctor import spoilt
from tests.domain.doctor.fit_account import DEFINITION, bare, fit
from tests.domain.doctor.pages import Case, case, compare
from tests.domain.doctor.spoilt import task_set


def providers() -> dict[str, Case]:
    mixed = {"FARGATE_SPOT": 3, "FARGATE": 1}
    both = {"capacity_providers": mixed}
    return {
        "one provider of another weight": case(task_set(providers={"FARGATE": 5})),
        "two providers": case(task_set(providers=mixed), service=both),
        "two providers of other weights": case(
            task_set(providers=mixed | {"FARGATE": 2}), service=both
        ),
        "another base": case(task_set(on_demand_base=2)),
        "adopted, without providers": case(task_set(providers={}), adopt={"service": True}),
    }


def test_the_service_must_be_as_configured_unless_it_is_adopted() -> None:
    ecs, slow = {"engine": "ecs"}, {"stop_timeout_seconds": 60}
    half = replace(bare(), cluster=fit().cluster, balancer=fit().balancer)
    cases = {
        "adopted, and not there": case(bare(), adopt={"service": True}),
        "adopted, with the wrong engine": case(
            spoilt.service(controller="ECS"), adopt={"service": True}
        ),
        "of ECS, with the wrong engine": case(spoilt.service(controller="ECS")),
        "adopted, of neither engine": case(
            spoilt.service(controller="EXTERNAL"), adopt={"service": True}
        ),
        "by ECS": case(spoilt.service(controller="ECS"), deployment=ecs),
        "by ECS, before the second stack": case(half, deployment=ecs),
        "by CodeDeploy, before the second stack": case(half),
        "about to move to ECS": case({}, deployment={**ecs, "moved_from_codedeploy": True}),
        "a short ARN": case(spoilt.service(short_arn=True), adopt={"service": True}),
        "one task": case(spoilt.service(desired=1)),
        **{
            f"platform {one!r}": case(task_set(platform=one))
            for one in ("", "LATEST", "1.4", "1.x")
        },
        "bridge mode": case({"definition": Fact(replace(DEFINITION, network_mode="bridge"))}),
        "a longer stop timeout is configured": case({}, service=slow),
        "the same, adopted": case({}, service=slow, adopt={"service": True}),
    }
    compare(service, cases | providers())
