"""Simulates the revisions and stack records that quorumshift's CloudFormation stack registers."""

import json

from quorumshift.domain.request.provenance import (
    RECORD_LABEL,
    SETTINGS_LABEL,
    STACK_TAG,
    name_record_family,
)
from tests.crash.source import Source
from tests.sample import REPOSITORY, SETTINGS


class SimulatedStack:
    """``describe`` answers DescribeTaskDefinition."""

    def __init__(self, source: Source) -> None:
        self._ecs = source.ecs
        self._revisions: list[str] = []
        self._hashes: dict[str, str] = {}

    def update(self, setting: str, hashes: dict[str, str] | None = None) -> str:
        """Register a revision as the stack does, always with the first image. Return its ARN.

        ``hashes`` are those of the configuration's task settings.
        """
        self._hashes = hashes or {}
        variables = [{"name": "SETTING", "value": setting}]
        container = {"image": f"{REPOSITORY}:v1", "environment": variables}
        response = self._ecs["register_task_definition"](containerDefinitions=[container])
        self._revisions.append(response["taskDefinition"]["taskDefinitionArn"])
        return self._revisions[-1]

    def record(self, revision: str) -> None:
        """Claim an existing revision, as if the stack had created the service with it."""
        self._revisions.append(revision)

    def describe(self, taskDefinition: str, **_: object) -> dict[str, object]:
        family, _, number = taskDefinition.partition(":")
        if family == name_record_family(SETTINGS.family):
            revision = int(number or len(self._revisions))
            arn, hashes = self._revisions[revision - 1], json.dumps(self._hashes)
            container = {"dockerLabels": {RECORD_LABEL: arn, SETTINGS_LABEL: hashes}}
            return {"taskDefinition": {"revision": revision, "containerDefinitions": [container]}}
        response = self._ecs["describe_task_definition"](taskDefinition)
        if response["taskDefinition"]["taskDefinitionArn"] in self._revisions:
            response["tags"] = [{"key": STACK_TAG, "value": "v1"}]
        return response
