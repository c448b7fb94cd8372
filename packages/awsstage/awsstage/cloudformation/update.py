"""An update of a stack: each resource is made or changed after those that it depends on, and what
is gone is removed last.

Only some types can be changed or removed here; for all others the update is refused, and the
message names the resource. Nobody waits for the deployment that a changed ECS service begins, as
CloudFormation does. If a change is refused, the stack has its old template again, and what was
changed before stays. An export that another stack uses cannot go: CloudFormation notices
that before it removes anything, and takes back what it has done. Here nothing is done at all.
"""

from __future__ import annotations

import graphlib
import json
from collections.abc import Callable, Iterator
from typing import Any

from awsstage.cloudformation import custom, prepare
from awsstage.cloudformation.blame import blame
from awsstage.cloudformation.shapes import parameters
from awsstage.core.loud import NotStaged, Refused
from awsstage.core.patching import replace
from awsstage.core.world import ACCOUNT, REGION, World

Properties = dict[str, Any]


class UpdateRefused(Refused):
    """The update would take away what another stack uses."""

    code = "ValidationError"


def install(world: World) -> None:
    """Let moto update stacks like this."""
    from moto.cloudformation import parsing
    from moto.cloudformation.models import Stack

    def make(self: Any, changed: dict[str, list[str]], before: Properties) -> None:
        replaced = [name for name in changed["Modify"] if before[name]["Type"] in _REPLACED]
        for name in replaced:
            if before[name].get("UpdateReplacePolicy") != "Retain":
                raise NotStaged(f"{name}: the removal of the one before; see {__name__}")
            del self._parsed_resources[name]
        after = self._resource_json_map
        for name in _in_order(after):
            if name in changed["Add"] or name in replaced:
                _ = self[name]
                continue
            differs, made = _differing(before[name], after[name]), self[name]
            if self.retagged and after[name]["Type"] in _WEIGHTED:
                differs.add("Tags")
            if not differs:
                continue
            _, described, kind = parsing.parse_resource(after[name], self)
            if kind != custom.TYPE:
                _change(world, name, kind, made.physical_resource_id, differs, described)
                continue
            old = parsing.parse_resource(before[name], self)[1]["Properties"]
            with blame(name, kind):
                made.physical_resource_id = custom.update(
                    world, name, made.physical_resource_id, old, described["Properties"]
                )

    def update(self: Any, template: Properties, parameters: Any = None) -> None:
        changed = self.build_resource_diff(template, parameters)
        was, before = self._template, self._resource_json_map
        self._template, self._resource_json_map = template, template["Resources"]
        self.input_parameters = parameters or self.input_parameters
        self.load_mapping()
        self.load_parameters()
        self.load_conditions()
        try:
            make(self, changed, before)
        except Exception:
            self._template, self._resource_json_map = was, before
            raise
        gone = [name for name in self._parsed_resources if name in changed["Remove"]]
        described = {name: parsing.parse_resource(before[name], self) for name in gone}
        for name in reversed(gone):  # it was made after what it needs
            _, resource, kind = described[name]
            there = self._parsed_resources.pop(name)
            if before[name].get("DeletionPolicy") != "Retain" and kind != _UNHEEDED:
                _remove(world, name, kind, there.physical_resource_id, resource["Properties"])

    def checked(
        self: Any, template: str, role_arn: Any = None, parameters: Any = None, tags: Any = None
    ) -> None:
        new = self.parse_template(template)
        for name in _exported(self.template_dict) - _exported(new):
            for other in _stacks():
                if {"Fn::ImportValue": name} in _parts(other.template_dict):
                    raise UpdateRefused(
                        f"Export {name} cannot be deleted as it is in use by {other.name}"
                    )
        self.resource_map.retagged = tags is not None and tags != self.tags
        was = self.template
        try:
            change(self, template, role_arn, parameters, tags)
        except Exception:
            self.template = was
            self._parse_template()
            raise

    replace(parsing.ResourceMap, "update", update, "self template parameters")
    names = "self template role_arn parameters tags"
    change = replace(Stack, "update", checked, names)


def _stacks() -> list[Any]:
    from moto.cloudformation.models import cloudformation_backends

    return list(cloudformation_backends[ACCOUNT][REGION].stacks.values())


def _exported(template: Properties) -> set[str]:
    outputs = (template.get("Outputs") or {}).values()
    return {str(output["Export"]["Name"]) for output in outputs if "Export" in output}


def _parts(value: Any) -> Iterator[Any]:
    """The value, and everything in it."""
    yield value
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list):
        for each in value:
            yield from _parts(each)


def _in_order(resources: Properties) -> list[str]:
    """The logical ids, each after those that it names."""
    needs = {}
    for name, resource in resources.items():
        given = resource.get("DependsOn", [])
        parts = [part for part in _parts(resource) if isinstance(part, dict)]
        named = [
            *([given] if isinstance(given, str) else given),
            *(part["Ref"] for part in parts if "Ref" in part),
            *(part["Fn::GetAtt"][0] for part in parts if "Fn::GetAtt" in part),
        ]
        needs[name] = [one for one in named if one in resources]
    return list(graphlib.TopologicalSorter(needs).static_order())


def _differing(before: Properties, after: Properties) -> set[str]:
    """The names of the properties that differ."""
    old, new = before.get("Properties", {}), after.get("Properties", {})
    return {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)}


def _change(
    world: World, name: str, kind: str, physical_id: str, differs: set[str], described: Properties
) -> None:
    """``differs``: the names of the properties that do. ``described``: the resource as it should
    be."""
    known, act = _CHANGES.get(kind, (frozenset(), None))
    if others := differs - known:
        raise NotStaged(f"{name} ({kind}): another {', '.join(sorted(others))}; see {__name__}")
    if act:
        after = described["Properties"]
        sent = after.keys() if kind in _SENT_WHOLE else differs
        with blame(name, kind):
            act(world, physical_id, {key: after.get(key) for key in sent})


def _remove(world: World, name: str, kind: str, physical_id: str, given: Properties) -> None:
    if kind not in _REMOVALS:
        raise NotStaged(f"{name} ({kind}): its removal; see {__name__}")
    with blame(name, kind):
        _REMOVALS[kind](world, physical_id, given)


def _change_function(world: World, name: str, changed: Properties) -> None:
    client, code = world.client("lambda"), changed.pop("Code", None)
    if code:
        whole = prepare.function_code({"FunctionName": name, "Code": code}, world.client)
        client.update_function_code(FunctionName=name, **whole["Code"])
    if changed.get(_RESERVED) is not None:
        client.put_function_concurrency(FunctionName=name, **{_RESERVED: changed[_RESERVED]})
    elif _RESERVED in changed:
        client.delete_function_concurrency(FunctionName=name)
    changed.pop(_RESERVED, None)
    if changed:
        shape = client.meta.service_model.operation_model("UpdateFunctionConfiguration").input_shape
        client.update_function_configuration(FunctionName=name, **parameters(changed, shape))


def _change_role(world: World, name: str, changed: Properties) -> None:
    """moto would leave the inline policies as they are."""
    client = world.client("iam")
    if trust := changed.get("AssumeRolePolicyDocument"):
        client.update_assume_role_policy(RoleName=name, PolicyDocument=json.dumps(trust))
    if "Description" in changed:
        client.update_role_description(RoleName=name, Description=changed["Description"] or "")
    for policy in changed.get("Policies", ()):
        client.put_role_policy(
            RoleName=name,
            PolicyName=policy["PolicyName"],
            PolicyDocument=json.dumps(policy["PolicyDocument"]),
        )


def _change_service(world: World, arn: str, properties: Properties) -> None:
    """ECS decides what begins a deployment, and what it refuses."""
    client = world.client("ecs")
    shape = client.meta.service_model.operation_model("UpdateService").input_shape
    fixed = ("LaunchType", "ServiceName")  # another one would be another service
    given = {key: value for key, value in properties.items() if key not in fixed}
    client.update_service(service=arn, **parameters(given, shape))


def _change_rule(world: World, name: str, properties: Properties) -> None:
    """Its targets stay."""
    kept = {key: properties[key] for key in ("Description", "State") if key in properties}
    pattern = json.dumps(properties["EventPattern"])
    world.client("events").put_rule(Name=name, EventPattern=pattern, **kept)


def _send(world: World, service: str, operation: str, properties: Properties) -> None:
    """Make the call with those of the properties that it takes."""
    client = world.client(service)
    shape = client.meta.service_model.operation_model(operation).input_shape
    taken = {member.lower() for member in shape.members}
    given = {key: value for key, value in properties.items() if key.lower() in taken}
    client._make_api_call(operation, parameters(given, shape))


def _change_listener(world: World, arn: str, properties: Properties) -> None:
    _send(world, "elbv2", "ModifyListener", {**properties, "ListenerArn": arn})


def _change_listener_rule(world: World, arn: str, properties: Properties) -> None:
    _send(world, "elbv2", "ModifyRule", {**properties, "RuleArn": arn})
    client, priority = world.client("elbv2"), int(properties["Priority"])
    if client.describe_rules(RuleArns=[arn])["Rules"][0]["Priority"] != str(priority):
        client.set_rule_priorities(RulePriorities=[{"RuleArn": arn, "Priority": priority}])


def _change_machine(world: World, arn: str, properties: Properties) -> None:
    """Executions that run keep their definition (API reference of UpdateStateMachine)."""
    definition = prepare.machine_definition(properties, world.client)["Definition"]
    world.client("stepfunctions").update_state_machine(stateMachineArn=arn, definition=definition)


def _change_alarm(world: World, name: str, properties: Properties) -> None:
    _send(world, "cloudwatch", "PutMetricAlarm", {**properties, "AlarmName": name})


def _change_dashboard(world: World, name: str, changed: Properties) -> None:
    _send(world, "cloudwatch", "PutDashboard", {**changed, "DashboardName": name})


def _remove_rule(world: World, name: str, given: Properties) -> None:
    client = world.client("events")
    client.remove_targets(Rule=name, Ids=[target["Id"] for target in given["Targets"]])
    client.delete_rule(Name=name)


def _remove_role(world: World, name: str, _: Properties) -> None:
    client = world.client("iam")
    for policy in client.list_role_policies(RoleName=name)["PolicyNames"]:
        client.delete_role_policy(RoleName=name, PolicyName=policy)
    client.delete_role(RoleName=name)


_UNHEEDED = "AWS::Lambda::Permission"
"""Nothing here asks a function's own policy, so there is nothing to remove."""
_REPLACED = frozenset({"AWS::ECS::TaskDefinition"})
"""Types of which another one is made, whatever differs."""
_RESERVED = "ReservedConcurrentExecutions"
_LISTENER = "AWS::ElasticLoadBalancingV2::Listener"
_MACHINE = "AWS::StepFunctions::StateMachine"
_WEIGHTED = frozenset({_LISTENER, f"{_LISTENER}Rule"})
"""Types whose update brings the template's weights back (aws/aws-cdk, issue 36649). AWS does not
say which updates do; the stage assumes that all do, also one of the stack's tags."""
_SENT_WHOLE = frozenset(
    {"AWS::CloudWatch::Alarm", "AWS::ECS::Service", "AWS::Events::Rule", _MACHINE, *_WEIGHTED}
)
"""Types of which CloudFormation sends all properties when one differs
(aws-cloudformation/cloudformation-coverage-roadmap, issue 1529)."""
_CHANGES: dict[str, tuple[frozenset[str], Callable[[World, str, Properties], None]]] = {
    "AWS::ECS::Service": (
        frozenset(
            {
                "CapacityProviderStrategy",
                "DeploymentConfiguration",
                "DesiredCount",
                "HealthCheckGracePeriodSeconds",
                "TaskDefinition",
            }
        ),
        _change_service,
    ),
    "AWS::Events::Rule": (frozenset({"EventPattern"}), _change_rule),
    "AWS::CloudWatch::Alarm": (frozenset({"AlarmDescription"}), _change_alarm),
    "AWS::CloudWatch::Dashboard": (frozenset({"DashboardBody"}), _change_dashboard),
    _LISTENER: (
        frozenset({"Certificates", "DefaultActions", "Port", "Protocol", "SslPolicy", "Tags"}),
        _change_listener,
    ),
    f"{_LISTENER}Rule": (
        frozenset({"Actions", "Conditions", "Priority", "Tags"}),
        _change_listener_rule,
    ),
    _MACHINE: (frozenset({"DefinitionString", "DefinitionSubstitutions"}), _change_machine),
    "AWS::IAM::Role": (
        frozenset({"AssumeRolePolicyDocument", "Description", "Policies"}),
        _change_role,
    ),
    "AWS::Lambda::Function": (
        frozenset(
            {
                *("Code", "Description", "Environment", "Layers"),
                *("MemorySize", "Timeout", "VpcConfig", _RESERVED),
            }
        ),
        _change_function,
    ),
}
"""Type → the properties that can be changed, and how."""
_REMOVALS: dict[str, Callable[[World, str, Properties], None]] = {
    "AWS::CodeDeploy::Application": lambda world, name, _: world.client(
        "codedeploy"
    ).delete_application(applicationName=name),
    "AWS::CodeDeploy::DeploymentGroup": lambda world, name, given: world.client(
        "codedeploy"
    ).delete_deployment_group(applicationName=given["ApplicationName"], deploymentGroupName=name),
    "AWS::Events::Rule": _remove_rule,
    "AWS::IAM::Role": _remove_role,
    "AWS::Lambda::EventInvokeConfig": lambda world, _, given: world.client(
        "lambda"
    ).delete_function_event_invoke_config(FunctionName=given["FunctionName"]),
}
"""Type → how a resource of it is removed."""
