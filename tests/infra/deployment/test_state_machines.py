"""Tests the template's state machines, and the rules that send failed executions to the watchdog.

``template`` is the CloudFormation template for ``sample``, an etcd service that CodeDeploy deploys.
A template's ``target`` method resolves a reference to a logical ID, and ``granted`` maps a role's
allowed actions to their resources (see ``tests/infra/template.py``).
"""

import json
import re

import pytest

from quorumshift.names import Names
from quorumshift.states import DEPLOY, HANDOVER
from tests.handlers import list_function_names
from tests.infra.deployment.resources import get_state_machine, resolve_function_name
from tests.infra.template import Template
from tests.synthesized import ROOT
from tests.workflows.interpreter import get_state_type

GOLDEN = ROOT / "workflows" / "golden"
NAMES = Names("sample")
MACHINES = {
    "sample-deploy": (list_function_names(DEPLOY), "deploy.asl.json"),
    "sample-handover": (list_function_names(HANDOVER), "handover.asl.json"),
}


@pytest.mark.parametrize("name", MACHINES)
def test_the_definition_is_the_golden_file(template: Template, name: str) -> None:
    text = (GOLDEN / MACHINES[name][1]).read_text(encoding="utf-8")
    assert json.loads(get_state_machine(template, name)["DefinitionString"]) == json.loads(text)


@pytest.mark.parametrize("name", MACHINES)
def test_each_task_state_invokes_the_function_of_the_same_name(
    template: Template, name: str
) -> None:
    """Two polling states reuse another state's function. ``Waits`` and ``SendToken`` aren't
    functions."""
    properties = get_state_machine(template, name)
    substitutions = {
        state: resolve_function_name(template, value)
        for state, value in properties["DefinitionSubstitutions"].items()
        if state not in ("Waits", "SendToken")
    }
    assert substitutions == {state: NAMES.function(state) for state in MACHINES[name][0]}
    states = json.loads(properties["DefinitionString"])["States"]
    resources = {
        state: body["Resource"] for state, body in states.items() if get_state_type(body) == "Task"
    }
    if name == NAMES.deploy:
        assert resources.pop("PollOtherSteps") == "${ClaimService}"
        assert resources.pop("PollCommandStep") == "${RunCommandStep}"
    assert resources == {state: f"${{{state}}}" for state in MACHINES[name][0]}
    used = re.findall(r"\$\{(\w+)\}", properties["DefinitionString"])
    assert set(used) == set(properties["DefinitionSubstitutions"])


@pytest.mark.parametrize("name", MACHINES)
def test_state_machine_may_use_only_its_own_functions_and_queue(
    template: Template, name: str
) -> None:
    properties = get_state_machine(template, name)
    granted = template.granted(template.target(properties["RoleArn"]))
    arns = {
        key: f"<{template.target(value)}.Arn>"
        for key, value in properties["DefinitionSubstitutions"].items()
        if key != "SendToken"
    }
    assert granted.get("sqs:SendMessage", []) == ([arns.pop("Waits")] if "Waits" in arns else [])
    assert set(granted["lambda:InvokeFunction"]) == set(arns.values())


@pytest.mark.parametrize("name", MACHINES)
def test_executions_are_traced_and_logged_without_their_data(template: Template, name: str) -> None:
    properties = get_state_machine(template, name)
    assert properties["StateMachineType"] == "STANDARD"
    assert properties["TracingConfiguration"] == {"Enabled": True}
    assert properties["LoggingConfiguration"]["Level"] == "ALL"
    assert properties["LoggingConfiguration"]["IncludeExecutionData"] is False


@pytest.mark.parametrize("name", MACHINES)
def test_the_watchdog_is_called_after_unsuccessful_executions(
    template: Template, name: str
) -> None:
    rules = template.of("AWS::Events::Rule")
    (logical_id,) = [key for key, each in rules.items() if each["Name"] == f"{name}-watchdog"]
    rule = rules[logical_id]
    assert rule["EventPattern"]["source"] == ["aws.states"]
    detail = rule["EventPattern"]["detail"]
    assert set(detail["status"]) == {"ABORTED", "TIMED_OUT", "FAILED"}
    assert [template.text(arn) for arn in detail["stateMachineArn"]] == [
        f"arn:aws:states:us-east-1:123456789012:stateMachine:{name}"
    ]
    (target,) = rule["Targets"]
    assert resolve_function_name(template, target["Arn"]) == "sample-watchdog"
    (permission,) = [
        each
        for each in template.of("AWS::Lambda::Permission").values()
        if template.target(each["SourceArn"]) == logical_id
    ]
    assert permission["Principal"] == "events.amazonaws.com"
    assert resolve_function_name(template, permission["FunctionName"]) == "sample-watchdog"
