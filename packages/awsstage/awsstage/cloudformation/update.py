"""An update of a stack: each resource is made or changed after those that it depends on, and what
is gone is removed last. A deletion removes each resource before those that it depends on.

Only some types can be changed or removed here; for all others the update is refused, and the
message names the resource. Nobody waits for the deployment that a changed ECS service begins, as
CloudFormation does. If a change fails, the update is rolled back: what it has made is removed, and
what it has changed is changed back, but for replaced and custom resources. An export that another
stack uses cannot go: CloudFormation notices that before it removes anything, and takes back what it
has done. Here nothing is done at all.
"""

from __future__ import annotations

import contextlib
import graphlib
import json
from collections.abc import Callable, Iterator
from typing import Any

from awsstage.cloudformation import conflicts, custom, prepare
from awsstage.cloudformation.blame import blame
from awsstage.cloudformation.removal import remove
from awsstage.cloudformation.shapes import parameters
from awsstage.cloudformation.stack_events import stacks
from awsstage.core.loud import NotStaged, Refused
from awsstage.core.patching import replace
from awsstage.core.world import World

Properties = dict[str, Any]


class UpdateRefused(Refused):
    """The update would take away what another stack uses."""

    code = "ValidationError"


def install(world: World) -> None:
    """Let moto update and delete stacks like this."""
    from moto.cloudformation import parsing
    from moto.cloudformation.models import CloudFormationBackend, Stack

    def change_back(self: Any, name: str, before: Properties, differs: set[str]) -> None:
        _, described, kind = parsing.parse_resource(before[name], self)
        _change(world, kind, self[name].physical_resource_id, differs, described)

    def make(
        self: Any, changed: dict[str, list[str]], before: Properties, undo: contextlib.ExitStack
    ) -> None:
        replaced = [name for name in changed["Modify"] if before[name]["Type"] in _REPLACED]
        for name in replaced:
            if before[name].get("UpdateReplacePolicy") != "Retain":
                raise NotStaged(f"{name}: the removal of the one before; see {__name__}")
            del self._parsed_resources[name]
        after = self._resource_json_map
        for name in _in_order(after):
            if name in changed["Add"] or name in replaced:
                _ = self[name]
                if name not in replaced:
                    undo.callback(remove, world, self, after, [name])
                continue
            differs, made = _differing(before[name], after[name]), self[name]
            if self.retagged and after[name]["Type"] in (*_WEIGHTED, conflicts.ROLE):
                differs.add("Tags")
            if not differs:
                continue
            _, described, kind = parsing.parse_resource(after[name], self)
            with blame(name, kind, self, "UPDATE"):
                conflicts.check_tags(after[name], self)
                if kind != custom.TYPE:
                    _change(world, kind, made.physical_resource_id, differs, described)
                    undo.callback(change_back, self, name, before, differs)
                    continue
                old = parsing.parse_resource(before[name], self)[1]["Properties"]
                made.physical_resource_id = custom.update(
                    world,
                    self["AWS::StackId"],
                    name,
                    made.physical_resource_id,
                    old,
                    described["Properties"],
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
            with contextlib.ExitStack() as undo:
                make(self, changed, before, undo)
                undo.pop_all()
        except Exception:
            self._template, self._resource_json_map = was, before
            raise
        gone = [name for name in self._parsed_resources if name in changed["Remove"]]
        stack = next(one for one in stacks() if one.resource_map is self)
        stack.status = "UPDATE_COMPLETE_CLEANUP_IN_PROGRESS"
        remove(world, self, before, reversed(gone))  # each was made after what it needs

    def delete_stack(self: Any, name_or_stack_id: str) -> None:
        for stack in [one for one in stacks() if name_or_stack_id in (one.name, one.stack_id)]:
            _keep_exports(_exported(stack.template_dict))
            exports, resources = stack.exports, stack.resource_map
            left = [
                name
                for name in reversed(_in_order(resources._resource_json_map))
                if name in resources._parsed_resources
            ]
            never_worked, stack.status = stack.status == "CREATE_FAILED", "DELETE_IN_PROGRESS"
            stack._add_stack_event(stack.status)
            try:
                remove(
                    world, resources, resources._resource_json_map, left, never_worked=never_worked
                )
            except Exception as error:
                stack.status = "DELETE_FAILED"
                stack._add_stack_event(stack.status, resource_status_reason=str(error))
                raise
            stack.status = "DELETE_COMPLETE"
            stack.output_map = {}  # they name resources that are gone
            self.deleted_stacks[stack.stack_id] = self.stacks.pop(stack.stack_id)
            for export in exports:
                del self.exports[export.name]
            stack._add_stack_event(stack.status)

    def checked(
        self: Any, template: str, role_arn: Any = None, parameters: Any = None, tags: Any = None
    ) -> None:
        new = self.parse_template(template)
        _keep_exports(_exported(self.template_dict) - _exported(new))
        self.resource_map.retagged = tags is not None and tags != self.tags
        was, tagged = self.template, self.resource_map.tags
        if tags is not None:
            self.resource_map.tags = dict(tags)
        try:
            change(self, template, role_arn, parameters, tags)
        except Exception:
            self.template, self.resource_map.tags = was, tagged
            self._parse_template()
            raise

    replace(parsing.ResourceMap, "update", update, "self template parameters")
    replace(CloudFormationBackend, "delete_stack", delete_stack, "self name_or_stack_id")
    names = "self template role_arn parameters tags"
    change = replace(Stack, "update", checked, names)


def _keep_exports(names: set[str]) -> None:
    """Raise :class:`UpdateRefused` if a stack imports one of these."""
    for name in names:
        for other in stacks():
            if {"Fn::ImportValue": name} in _parts(other.template_dict):
                raise UpdateRefused(
                    f"Export {name} cannot be deleted as it is in use by {other.name}"
                )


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
    world: World, kind: str, physical_id: str, differs: set[str], described: Properties
) -> None:
    """``differs``: the names of the properties that do. ``described``: the resource as it should
    be."""
    known, act = _CHANGES.get(kind, (frozenset(), None))
    if others := differs - known:
        raise NotStaged(f"another {', '.join(sorted(others))}; see {__name__}")
    if act:
        after = described["Properties"]
        sent = after.keys() if kind in _SENT_WHOLE else differs
        act(world, physical_id, {key: after.get(key) for key in sent})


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
    """moto would leave the inline policies as they are. Tags are only checked."""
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


def _change_schedule(world: World, name: str, changed: Properties) -> None:
    """UpdateSchedule replaces the whole schedule."""
    scheduler = world.client("scheduler")
    taken = scheduler.meta.service_model.operation_model("UpdateSchedule").input_shape.members
    kept = {key: one for key, one in scheduler.get_schedule(Name=name).items() if key in taken}
    scheduler.update_schedule(**kept | changed)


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


def _change_queue_policy(world: World, url: str, changed: Properties) -> None:
    policy = {"Policy": json.dumps(changed["PolicyDocument"])}
    world.client("sqs").set_queue_attributes(QueueUrl=url, Attributes=policy)


def _change_dashboard(world: World, name: str, changed: Properties) -> None:
    _send(world, "cloudwatch", "PutDashboard", {**changed, "DashboardName": name})


def _change_build_project(world: World, name: str, changed: Properties) -> None:
    _send(world, "codebuild", "UpdateProject", {**changed, "Name": name})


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
    "AWS::Events::Rule": (frozenset({"Description", "EventPattern"}), _change_rule),
    "AWS::Scheduler::Schedule": (frozenset({"Description"}), _change_schedule),
    "AWS::SQS::QueuePolicy": (frozenset({"PolicyDocument"}), _change_queue_policy),
    "AWS::CloudWatch::Alarm": (frozenset({"AlarmDescription", "OKActions"}), _change_alarm),
    "AWS::CloudWatch::Dashboard": (frozenset({"DashboardBody"}), _change_dashboard),
    "AWS::CodeBuild::Project": (frozenset({"Environment", "Source"}), _change_build_project),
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
        frozenset({"AssumeRolePolicyDocument", "Description", "Policies", "Tags"}),
        _change_role,
    ),
    "AWS::Lambda::Function": (
        frozenset(
            {
                *("Code", "Description", "Environment", "Handler", "Layers", "Role"),
                *("MemorySize", "Timeout", "VpcConfig", _RESERVED),
            }
        ),
        _change_function,
    ),
}
"""Type → the properties that can be changed, and how."""
