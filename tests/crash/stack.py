"""Simulates the revisions and stack records that quorumshift's CloudFormation stack registers."""

from __future__ import annotations

from quorumshift.domain.request.provenance import RECORD_LABEL, STACK_TAG, name_record_family
from tests.crash.source import Source
from tests.sample import REPOSITORY, SETTINGS


class SimulatedStack:
    """``describe`` answers DescribeTaskDefinition."""

    def __init__(self, source: Source) -> None:
        self._ecs = source.ecs
        self._revisions: list[str] = []

    def update(self, setting: str) -> str:
        """Register a revision as the stack does, always with the first image. Return its ARN."""
        variables = [{"name": "SETTING", "value": setting}]
        container = {"image": f"{REPOSITORY}:v1", "environment": variables}
        response = self._ecs["register_task_definition"](containerDefinitions=[container])
        self._revisions.append(response["taskDefinition"]["taskDefinitionArn"])
        return self._revisions[-1]

    def describe(self, taskDefinition: str, **_: object) -> dict[str, object]:
        family, _, number = taskDefinition.partition(":")
        if family == name_record_family(SETTINGS.family):
            revision = int(number or len(self._revisions))
            container = {"dockerLabels": {RECORD_LABEL: self._revisions[revision - 1]}}
            return {"taskDefinition": {"revision": revision, "containerDefinitions": [container]}}
        response = self._ecs["describe_task_definition"](taskDefinition)
        if response["taskDefinition"]["taskDefinitionArn"] in self._revisions:
            response["tags"] = [{"key": STACK_TAG, "value": "v1"}]
        return response
