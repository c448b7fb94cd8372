"""Tests that a command whose AWS call is denied either works without it, or names the action.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``outside`` (another tool deploys) and ``tagged`` (every build moves the
same image tag). ``DIGEST`` is the good version's image. The first argument of ``run`` is the exit
code.
"""

from unittest.mock import Mock

import pytest
from greenlet import getcurrent

from guard_tests.simulations.override_scenarios import list_locked_services
from guard_tests.simulations.scenarios import (
    cluster,
    list_voter_digests,
)
from tests.adapters.aws.api import make_client_error
from tests.sample import DIGEST

pytestmark = pytest.mark.extended

__all__ = ["cluster"]


def deny_to_cli(cli, api, operation, action):
    """Deny the operation to commands, but not to the Lambda functions."""
    original = cli.world.aws.operations[api][operation]

    def denied(**request):
        if cli.world.functions.running[id(getcurrent())].state == "command":
            raise make_client_error("AccessDeniedException", action)
        return original(**request)

    cli.world.aws.operations[api][operation] = denied


@pytest.mark.parametrize(
    "command", ["resume --accept-cluster --yes", "pause", "resume --skip baking --yes"]
)
@pytest.mark.parametrize("call", ["get_item", "put_item"])
def test_command_without_dynamodb_access_fails_with_the_missing_iam_action(cluster, command, call):
    cli, action = cluster("static,outside"), f"dynamodb:{call.title().replace('_', '')}"
    cli.somebody_deploys()
    cli.wait(120)
    deny_to_cli(cli, "dynamodb", call, action)
    assert action in cli.run(1, command)


def test_stop_works_without_permission_to_read_the_dynamodb_table(cluster):
    cli = cluster("static,outside,tagged")
    cli.somebody_deploys()
    cli.wait(120)
    deny_to_cli(cli, "dynamodb", "get_item", "dynamodb:GetItem")
    assert "dynamodb:GetItem" in cli.run(0, "stop --no-wait")
    cli.wait(1500)
    assert list_voter_digests(cli) == [DIGEST] * 3


def test_unlock_fails_without_permission_to_list_tasks(cluster):
    cli = cluster("static")
    deny_to_cli(cli, "ecs", "list_tasks", "ecs:ListTasks")
    assert "ecs:ListTasks" in cli.run(1, "unlock --all --yes")


@pytest.mark.parametrize(
    ("table_error", "machine_error"),
    [
        ("ResourceNotFoundException", "StateMachineDoesNotExist"),
        ("AccessDeniedException", "AccessDeniedException"),
    ],
    ids=["the guard was deleted", "only ECS is allowed"],
)
def test_unlock_needs_neither_dynamodb_nor_step_functions(cluster, table_error, machine_error):
    cli = cluster("static")
    cli.wait(610)
    assert list_locked_services(cli)
    operations = cli.world.aws.operations
    operations["dynamodb"]["get_item"] = Mock(side_effect=make_client_error(table_error))
    failing_list = Mock(side_effect=make_client_error(machine_error))
    operations["stepfunctions"]["list_executions"] = failing_list
    cli.run(0, "unlock --all --yes")
    assert list_locked_services(cli) == []
    cli.world.watcher.wrong.pop("exposed")  # as the operator has asked


def test_resume_after_unlock_fails_if_no_guard_is_left_to_lock_the_nodes(cluster):
    cli = cluster("static")
    operations = cli.world.aws.operations
    for api, operation, code in (
        ("dynamodb", "get_item", "ResourceNotFoundException"),
        ("lambda", "invoke", "ResourceNotFoundException"),
        ("stepfunctions", "list_executions", "StateMachineDoesNotExist"),
    ):
        operations[api][operation] = Mock(side_effect=make_client_error(code))
    cli.run(0, "unlock --all --yes")
    text = cli.run(1, "resume")
    assert "no guard is installed to lock" in text
    assert "is protecting" not in text
    cli.world.watcher.wrong.pop("exposed", None)  # as the operator has asked
