"""Tests that each function is granted only the IAM actions that it needs.

An action must either have been used in a recorded rehearsal, or have a reason in
``unused_grants.py``. ``python -m benchmarks.grants`` records the rehearsals in
``testdata/used_actions.json``.
"""

import pytest

from awsstage.core.calls import Call
from benchmarks.grants import RECORD, SCENARIOS, format_used_actions, read_used_actions
from infra.permissions.actions import NETWORK_INTERFACES
from quorumshift.function_specs import FUNCTIONS
from quorumshift.names import Names
from quorumshift_rehearsal.used_actions import collect_used_actions
from tests.config.sample_keys import ALL
from tests.infra.deployment.resources import index_functions_by_name
from tests.infra.permissions.unused_grants import REASONS_BY_FUNCTION, get_unused_grant_reasons
from tests.infra.template import Template, as_list, merge_stacks
from tests.synthesized import ADOPTS_EVERYTHING, ETCD, MOVED_TO_ECS_ENGINE, synthesized

LOG_WRITE_ACTIONS = {"logs:CreateLogStream", "logs:PutLogEvents"}
"""Lambda writes the log of each function to its own log group."""


def list_used_actions(state: str) -> set[str]:
    """Return the actions that the function for ``state`` used in any recorded rehearsal."""
    return {
        action for scenario in read_used_actions().values() for action in scenario.get(state, ())
    }


def list_granted_actions(template: Template, state: str) -> set[str]:
    """Return the actions that the function's role allows, apart from writing its own log."""
    function = index_functions_by_name(template)[NAMES.function(state)]
    grants = template.granted(template.target(function["Role"]))
    own_log_suffix = f":log-group:/aws/lambda/{NAMES.function(state)}:*"
    return {
        action
        for action, resources in grants.items()
        if action not in LOG_WRITE_ACTIONS
        or [arn for arn in resources if not arn.endswith(own_log_suffix)]
    }


NAMES = Names("snaketron-prod")


def test_used_actions_file_covers_every_scenario_and_lists_only_existing_functions() -> None:
    record = read_used_actions()
    assert tuple(record) == SCENARIOS
    assert {state for each in record.values() for state in each} <= set(FUNCTIONS)
    assert RECORD.read_text(encoding="utf-8") == format_used_actions(record)


@pytest.mark.parametrize("state", FUNCTIONS)
def test_function_is_granted_exactly_the_actions_that_are_used_or_justified(
    snaketron: Template, state: str
) -> None:
    assert (
        list_grant_problems(
            list_granted_actions(snaketron, state),
            list_used_actions(state),
            set(get_unused_grant_reasons(state)),
        )
        == []
    )


def list_grant_problems(allowed: set[str], called: set[str], justified: set[str]) -> list[str]:
    """Return a message for each mismatch between a function's grants and its needs.

    Every allowed action must be either called or justified, but not both.
    """
    actions_by_problem = {
        "was seen to use what it is not granted; grant it in function_specs.py": called - allowed,
        "is granted what no rehearsal used; take it away, or say which path needs it in "
        "tests/infra/permissions/unused_grants.py": allowed - called - justified,
        "has a reason for what it is not granted; take the reason away": justified - allowed,
        "has a reason for what it was seen to use; take the reason away": justified & called,
    }
    return [f"{text}: {sorted(actions)}" for text, actions in actions_by_problem.items() if actions]


@pytest.mark.parametrize(
    ("may", "did", "reasons", "says"),
    [
        ({"a"}, {"a", "b"}, set(), "was seen to use what it is not granted"),
        ({"a", "b"}, {"a"}, set(), "is granted what no rehearsal used"),
        ({"a"}, {"a"}, {"b"}, "has a reason for what it is not granted"),
        ({"a", "b"}, {"a", "b"}, {"b"}, "has a reason for what it was seen to use"),
    ],
)
def test_grant_check_detects_missing_grants_unused_grants_and_stale_reasons(
    may: set[str], did: set[str], reasons: set[str], says: str
) -> None:
    """``may`` holds the granted actions, ``did`` the used ones, and ``reasons`` the justified
    ones."""
    (found,) = list_grant_problems(may, did, reasons)
    assert found.startswith(says)
    assert list_grant_problems({"a", "b"}, {"a"}, {"b"}) == []


def test_unused_grant_reasons_refer_only_to_existing_functions() -> None:
    assert set(REASONS_BY_FUNCTION) <= set(FUNCTIONS)


def test_calls_are_recorded_by_function_with_iam_names() -> None:
    """``Call`` takes the time, service, operation, calling function and error."""
    calls = [
        Call(0.0, "states", "StartExecution", "sample-after-allow-traffic", ""),
        Call(0.0, "ecs", "DescribeServices", "sample-observe", "AccessDeniedException"),
        Call(0.0, "ecs", "DescribeServices", "sample-observe", ""),
        Call(0.0, "lambda", "Invoke", "sample-observe", ""),
        Call(0.0, "ecs", "ListTasks", "", ""),
    ]
    found = collect_used_actions(calls, Names("sample"))
    assert found["Observe"] == ["ecs:DescribeServices", "lambda:InvokeFunction"]
    assert found["AfterAllowTraffic"] == ["states:StartExecution"]
    assert set(found) == set(FUNCTIONS)
    assert sum(map(len, found.values())) == 3  # ListTasks has no caller, so it's omitted


# Grants that need a wildcard resource are still restricted as far as possible.


RULES = "arn:aws:elasticloadbalancing:us-east-1:123456789012:listener-rule/"


def list_statements_for_action(template, action):
    return [statement for _, statement in template.statements() if statement["Action"] == action]


def test_function_code_is_denied_the_network_interface_actions_that_lambda_needs(template):
    inside = [one for one in template.of("AWS::Lambda::Function").values() if "VpcConfig" in one]
    assert inside
    for function in inside:
        role = template.target(function["Role"])
        (denied,) = (
            one for name, one in template.statements() if (name, one["Effect"]) == (role, "Deny")
        )
        assert (set(denied["Action"]), denied["Resource"]) == (set(NETWORK_INTERFACES), "*")
        source = template.text(denied["Condition"]["ArnEquals"]["lambda:SourceFunctionArn"])
        assert source.endswith(f":function:{function['FunctionName']}")


@pytest.mark.extended
@pytest.mark.parametrize("engine", [{}, MOVED_TO_ECS_ENGINE])
@pytest.mark.parametrize("adopted", [{}, ADOPTS_EVERYTHING])
def test_engine_may_modify_only_the_listener_rules_of_this_service(engine, adopted):
    template = Template(merge_stacks(synthesized(ETCD, engine | adopted)))
    (statement,) = list_statements_for_action(template, "elasticloadbalancing:ModifyRule")
    listeners = [ALL[f"{one}_listener"].partition("/")[2] for one in ("production", "test")]
    assert set(map(template.text, as_list(statement["Resource"]))) == {
        f"{RULES}{one}/*" for one in (listeners if adopted else ["app/sample"])
    }


def test_stop_task_permission_excludes_tasks_tagged_with_another_service(template):
    (statement,) = list_statements_for_action(template, "ecs:StopTask")
    ours = {"aws:ResourceTag/aws:ecs:serviceName": "sample"}
    assert statement["Condition"] == {"StringEqualsIfExists": ours}
