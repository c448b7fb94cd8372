"""Records the stack's task definition revision. See ``quorumshift.domain.request.provenance``."""

import json

from aws_cdk import aws_ecs as ecs
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.safeguards import hash_task_settings
from quorumshift.domain.request.provenance import RECORD_LABEL, SETTINGS_LABEL, name_record_family

from ..permissions.roles import accept


def record_revision(
    scope: Construct, definition: ecs.TaskDefinition, configuration: Configuration
) -> None:
    """Add the *stack record*: a task definition that never runs, and whose labels tell commands
    which revision the stack registered, and from which task settings.

    The record mustn't be retained. When an update fails, CloudFormation deregisters the new record,
    which makes the previous record the latest again.
    """
    container = ecs.CfnTaskDefinition.ContainerDefinitionProperty(
        name="record",
        image="never-runs.invalid/record",
        memory=128,
        docker_labels={
            RECORD_LABEL: definition.task_definition_arn,
            SETTINGS_LABEL: json.dumps(hash_task_settings(configuration), sort_keys=True),
        },
    )
    record = ecs.CfnTaskDefinition(
        scope,
        "StackRecord",
        family=name_record_family(definition.family),
        container_definitions=[container],
    )
    # Suppress cdk-nag's rule that containers must have logging.
    accept(record, "ECS7", "this task definition never runs, so it has no logs")
