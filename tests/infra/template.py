"""Reads synthesized CloudFormation templates, finds their resources, and resolves references."""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from quorumshift.domain.environments import STATED_NAME_OUTPUT

PSEUDO_PARAMETERS = {
    "AWS::AccountId": "123456789012",
    "AWS::Partition": "aws",
    "AWS::Region": "us-east-1",
    "AWS::URLSuffix": "amazonaws.com",
}


def read_stack_templates(assembly: Path) -> dict[str, dict[str, Any]]:
    """Map the name of each stack in a cloud assembly to its unmodified template."""
    return {
        path.name.removesuffix(".template.json"): json.loads(path.read_text(encoding="utf-8"))
        for path in sorted(assembly.glob("*.template.json"))
    }


def merge_stacks(assembly: Path) -> dict[str, Any]:
    """Merge a service's stacks into one template, replacing each import with the exported value."""
    documents = list(read_stack_templates(assembly).values())
    outputs = [output for document in documents for output in document.get("Outputs", {}).values()]
    exported = {
        output["Export"]["Name"]: output["Value"] for output in outputs if "Export" in output
    }
    combined: dict[str, Any] = {"Resources": {}, "Outputs": {}}
    for document in documents:
        for section, entries in combined.items():
            added = _resolve_imports(document.get(section, {}), exported)
            shared = (entries.keys() & added.keys()) - {STATED_NAME_OUTPUT}  # every stack has it
            assert not shared, "two stacks have a logical id in common"
            entries.update(added)
    return combined


def _resolve_imports(value: Any, exported: Mapping[str, Any]) -> Any:
    if isinstance(value, list):
        return [_resolve_imports(item, exported) for item in value]
    if not isinstance(value, dict):
        return value
    if "Fn::ImportValue" in value:
        return exported[value["Fn::ImportValue"]]
    return {key: _resolve_imports(item, exported) for key, item in value.items()}


class Template:
    """A CloudFormation template. ``resources`` and ``outputs`` are keyed by logical ID."""

    def __init__(self, document: dict[str, Any]) -> None:
        self.resources: dict[str, dict[str, Any]] = document["Resources"]
        self.outputs: dict[str, Any] = document["Outputs"]

    def of(self, kind: str) -> dict[str, dict[str, Any]]:
        """Map logical IDs to properties for all resources of a type, except the stack record."""
        return {
            name: resource.get("Properties", {})
            for name, resource in self.resources.items()
            if resource["Type"] == kind and "StackRecord" not in name
        }

    def deploying_functions(self) -> dict[str, dict[str, Any]]:
        """Map logical IDs to properties for all Lambda functions, except custom resource
        handlers."""
        functions = self.of("AWS::Lambda::Function").items()
        custom = ("LoadBalancingGuard", "KeepRevision", "UpdateCheck", "SecretsFunction")
        return {
            name: properties
            for name, properties in functions
            if not any(part in name for part in custom)
        }

    def one(self, kind: str) -> dict[str, Any]:
        """Return the properties of the only resource of this type."""
        (properties,) = self.of(kind).values()
        return properties

    def target(self, value: Any) -> str:
        """Return the logical ID in a Ref or GetAtt, or an adopted resource's literal ID or name."""
        if isinstance(value, str):
            return value
        if "Ref" in value:
            return str(value["Ref"])
        return str(value["Fn::GetAtt"][0])

    def text(self, value: Any) -> str:
        """Render a value as text, with sample pseudo parameters and references as
        ``<LogicalId>``."""
        if isinstance(value, (str, int)):
            return str(value)
        if "Ref" in value:
            return PSEUDO_PARAMETERS.get(value["Ref"], f"<{value['Ref']}>")
        if "Fn::GetAtt" in value:
            return "<{}.{}>".format(*value["Fn::GetAtt"])
        if "Fn::Join" in value:
            separator, parts = value["Fn::Join"]
            return str(separator).join(self.text(part) for part in parts)
        if "Fn::Select" in value:
            index, parts = value["Fn::Select"]
            separator, text = parts["Fn::Split"]
            return f"<part {index} of {self.text(text)} at {separator}>"
        raise ValueError(f"no text for {value!r}")

    def statements(self) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yield each identity policy statement, preceded by the logical ID of its role or
        policy."""
        for name, role in self.of("AWS::IAM::Role").items():
            for policy in role.get("Policies", []):
                for statement in policy["PolicyDocument"]["Statement"]:
                    yield name, statement
        for name, policy in self.of("AWS::IAM::Policy").items():
            for statement in policy["PolicyDocument"]["Statement"]:
                yield name, statement

    def granted(self, role: str) -> dict[str, list[str]]:
        """Map each action that a role's inline policies allow to its resources, as text.

        This leaves out actions that only an AWS service may perform on the role's behalf.
        """
        grants: dict[str, list[str]] = {}
        for name, statement in self.statements():
            allows = name == role and statement["Effect"] == "Allow"
            if allows and "aws:ViaAWSService" not in str(statement.get("Condition")):
                for action in as_list(statement["Action"]):
                    resources = [self.text(resource) for resource in as_list(statement["Resource"])]
                    grants.setdefault(action, []).extend(resources)
        return grants


def as_list(value: Any) -> list[Any]:
    """IAM allows a single value instead of a list."""
    return value if isinstance(value, list) else [value]


def list_alarm_metrics(alarm: dict[str, Any]) -> list[dict[str, Any]]:
    """Return an alarm's metric, or all of its inputs if it uses metric math.

    Each has a ``Namespace``, a ``MetricName`` and ``Dimensions``.
    """
    stats = [query["MetricStat"] for query in alarm.get("Metrics", ()) if "MetricStat" in query]
    return [stat["Metric"] for stat in stats] or [alarm]


def list_warnings(assembly: Path) -> list[str]:
    """Return the warnings that the CDK CLI would print for the constructs."""
    files = list(assembly.glob("*.metadata.json"))
    assert files, "the CDK now stores its annotations somewhere else"
    return [
        f"{construct}: {entry['data']}"
        for file in files
        for construct, entries in json.loads(file.read_text()).items()
        for entry in entries
        if entry["type"] == "aws:cdk:warning"
    ]
