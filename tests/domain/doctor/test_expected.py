"""What the doctor looks for follows from the configuration."""

from __future__ import annotations

import pytest

from tests.domain.doctor.fit_account import EXPECTED
from tests.domain.doctor.pages import case


def test_the_function_for_slack_is_expected_only_with_a_webhook() -> None:
    expected, _ = case({}, notifications={"slack_secret": "webhook"})
    assert expected.functions == (*EXPECTED.functions, "app-slack")


def test_the_role_that_passes_roles_is_that_of_the_function_that_registers() -> None:
    assert EXPECTED.registers == "app-register-task-definition"


def test_all_secrets_of_an_adopted_service_must_be_there_and_each_is_looked_for_once() -> None:
    adopt = {"service": True, "secrets": {"USER": "login#user", "PASS": "login#password"}}
    expected, _ = case({}, adopt=adopt, raft={"secret": "etcd"})
    assert expected.generated_secrets == ()
    assert expected.given_secrets == ("app/database", "etcd", "login")


@pytest.mark.parametrize(
    ("engine", "controller", "moves"),
    [("ecs", "CODE_DEPLOY", True), ("ecs", "ECS", False), ("codedeploy", "CODE_DEPLOY", False)],
)
def test_a_service_moves_only_from_codedeploy_to_ecs(
    engine: str, controller: str, moves: bool
) -> None:
    expected, _ = case({}, deployment={"engine": engine, "moved_from_codedeploy": True})
    assert expected.moves(controller) is moves
