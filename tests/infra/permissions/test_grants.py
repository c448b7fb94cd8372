"""Functions are granted what they have used in rehearsals, and what has a reason, and nothing else.

What was seen stands in testdata/used_actions.json; ``python -m benchmarks.grants`` writes that from
whole rehearsals.
"""

from __future__ import annotations

import pytest

from awsstage.core.calls import Call
from benchmarks.grants import RECORD, SCENARIOS, read, text
from infra.permissions.actions import NETWORK_INTERFACES
from quorumshift.function_specs import FUNCTIONS
from quorumshift.names import Names
from quorumshift_rehearsal.used_actions import used_actions
from tests.config.sample_keys import ALL
from tests.infra.deployment.resources import functions
from tests.infra.permissions.unused_grants import OWN, unused
from tests.infra.template import Template, as_list, merged
from tests.synthesized import ADOPTS_EVERYTHING, ETCD, MOVED, synthesized

WRITES_ITS_LOG = {"logs:CreateLogStream", "logs:PutLogEvents"}
"""Lambda writes the log of each function to its own log group."""


def used(state: str) -> set[str]:
    """What the function of ``state`` used, over all recorded rehearsals."""
    return {action for each in read().values() for action in each.get(state, ())}


def granted(template: Template, state: str) -> set[str]:
    """What its role grants, without the writing of its own log."""
    function = functions(template)[NAMES.function(state)]
    found = template.granted(template.target(function["Role"]))
    own = f":log-group:/aws/lambda/{NAMES.function(state)}:*"
    return {
        action
        for action, resources in found.items()
        if action not in WRITES_ITS_LOG or [each for each in resources if not each.endswith(own)]
    }


NAMES = Names("snaketron-prod")


def test_every_scenario_has_a_record_of_existing_functions() -> None:
    record = read()
    assert tuple(record) == SCENARIOS
    assert {state for each in record.values() for state in each} <= set(FUNCTIONS)
    assert RECORD.read_text(encoding="utf-8") == text(record)


@pytest.mark.parametrize("state", FUNCTIONS)
def test_what_functions_used_is_what_they_are_granted(snaketron: Template, state: str) -> None:
    assert problems(granted(snaketron, state), used(state), set(unused(state))) == []


def problems(may: set[str], did: set[str], reasons: set[str]) -> list[str]:
    """What is wrong with a function that may do this, was seen to do that, and has reasons for
    the rest; without problems granted ÷ used, reasons left out, is one."""
    said = {
        "was seen to use what it is not granted; grant it in function_specs.py": did - may,
        "is granted what no rehearsal used; take it away, or say which path needs it in "
        "tests/infra/permissions/unused_grants.py": may - did - reasons,
        "has a reason for what it is not granted; take the reason away": reasons - may,
        "has a reason for what it was seen to use; take the reason away": reasons & did,
    }
    return [f"{text}: {sorted(actions)}" for text, actions in said.items() if actions]


@pytest.mark.parametrize(
    ("may", "did", "reasons", "says"),
    [
        ({"a"}, {"a", "b"}, set(), "was seen to use what it is not granted"),
        ({"a", "b"}, {"a"}, set(), "is granted what no rehearsal used"),
        ({"a"}, {"a"}, {"b"}, "has a reason for what it is not granted"),
        ({"a", "b"}, {"a", "b"}, {"b"}, "has a reason for what it was seen to use"),
    ],
)
def test_a_wrong_grant_is_found(may: set[str], did: set[str], reasons: set[str], says: str) -> None:
    (found,) = problems(may, did, reasons)
    assert found.startswith(says)
    assert problems({"a", "b"}, {"a"}, {"b"}) == []


def test_only_existing_functions_have_reasons() -> None:
    assert set(OWN) <= set(FUNCTIONS)


def test_calls_are_recorded_by_function_with_iam_names() -> None:
    calls = [
        Call(0.0, "states", "StartExecution", "sample-after-allow-traffic", ""),
        Call(0.0, "ecs", "DescribeServices", "sample-observe", "AccessDeniedException"),
        Call(0.0, "ecs", "DescribeServices", "sample-observe", ""),
        Call(0.0, "lambda", "Invoke", "sample-observe", ""),
        Call(0.0, "ecs", "ListTasks", "", ""),
    ]
    found = used_actions(calls, Names("sample"))
    assert found["Observe"] == ["ecs:DescribeServices", "lambda:InvokeFunction"]
    assert found["AfterAllowTraffic"] == ["states:StartExecution"]
    assert set(found) == set(FUNCTIONS)
    assert sum(map(len, found.values())) == 3


# Grants that AWS needs on many resources reach no further than they must.


RULES = "arn:aws:elasticloadbalancing:us-east-1:123456789012:listener-rule/"


def granting(template, action):
    return [one for _, one in template.statements() if one["Action"] == action]


def test_the_code_of_a_function_may_not_touch_network_interfaces(template):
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
@pytest.mark.parametrize("engine", [{}, MOVED])
@pytest.mark.parametrize("adopted", [{}, ADOPTS_EVERYTHING])
def test_an_engine_may_change_only_the_rules_of_this_service(engine, adopted):
    template = Template(merged(synthesized(ETCD, engine | adopted)))
    (statement,) = granting(template, "elasticloadbalancing:ModifyRule")
    listeners = [ALL[f"{one}_listener"].partition("/")[2] for one in ("production", "test")]
    assert set(map(template.text, as_list(statement["Resource"]))) == {
        f"{RULES}{one}/*" for one in (listeners if adopted else ["app/sample"])
    }


def test_a_task_that_is_tagged_as_another_services_may_not_be_stopped(template):
    (statement,) = granting(template, "ecs:StopTask")
    ours = {"aws:ResourceTag/aws:ecs:serviceName": "sample"}
    assert statement["Condition"] == {"StringEqualsIfExists": ours}
