"""Grants that AWS needs on many resources reach no further than they must."""

from __future__ import annotations

import pytest

from infra.permissions.grants import NETWORK_INTERFACES
from tests.config.test_adopt import ALL
from tests.infra.template import Template, as_list, merged
from tests.synthesized import ADOPTS_EVERYTHING, ETCD, MOVED, synthesized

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
