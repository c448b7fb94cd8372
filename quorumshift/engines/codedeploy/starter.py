"""Starts CodeDeploy's deployments, each of them once.

CreateDeployment has no idempotency token. So a retry first searches for a deployment that an
earlier attempt started, and *adopts* it. An *adopted group* is unrelated: it's a deployment group
that the team created.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message
from quorumshift.domain.deployment.appspec import (
    ROLLBACK_EVENTS,
    Blueprint,
    build_app_spec,
    build_deployment_arguments,
)
from quorumshift.domain.deployment.metadata import DeploymentMetadata, append_metadata
from quorumshift.domain.errors import DeploymentActive, DeploymentRefused, Transient
from quorumshift.engines.codedeploy.deployments import ACTIVE, DeploymentFinder, find_started_by
from quorumshift.ports.deployments import StartedDeployment

_DEPLOYMENT_ID_PATTERN = re.compile(r"\bd-[A-Z0-9]{9,}\b")


class CodeDeployStarter:
    """Implements ``ports.DeploymentStarter`` for one deployment group."""

    def __init__(
        self,
        codedeploy: Any,
        application: str,
        group: str,
        hooks: Mapping[str, str],
        blueprint: Callable[[], Blueprint],
        *,
        is_adopted: bool = False,
    ) -> None:
        """Store the settings for the group's deployments.

        ``hooks`` maps each lifecycle stage to its Lambda function. ``blueprint`` reads the serving
        tasks' settings, once per deployment. ``is_adopted``: the team created the group.
        """
        self._is_adopted = is_adopted
        self._codedeploy = codedeploy
        self._finder = DeploymentFinder(codedeploy, application, group)
        self._group_name = group
        self._hooks = hooks
        self._read_blueprint = blueprint

    def start(
        self,
        task_definition: str,
        config: str,
        description: str,
        mark: DeploymentMetadata,
        since: str,
        *,
        ignore_alarms: bool = False,
    ) -> StartedDeployment:
        """Create the deployment, or adopt the one that an earlier try of this execution created.
        ``mark`` is the metadata to append to the description, and ``since`` (ISO 8601) limits the
        search for an earlier try."""
        if not ignore_alarms:
            mark = mark.leave_alarms_to_poll()
        own_id = self._finder.find(mark.execution, since) or self._find_own_or_refuse(
            mark.execution
        )
        if own_id:
            return StartedDeployment(own_id, adopted=True)
        app_spec = build_app_spec(task_definition, self._read_blueprint(), self._hooks)
        arguments = build_deployment_arguments(app_spec)
        if self._is_adopted:  # we never change the group itself, so its owner has nothing to undo
            arguments["autoRollbackConfiguration"] = {"enabled": True, "events": [*ROLLBACK_EVENTS]}
        try:
            response = self._codedeploy.create_deployment(
                **self._finder.group,
                deploymentConfigName=config,
                description=append_metadata(description, mark),
                **arguments,
            )
        except ClientError as error:
            if aws_error_code(error) == "DeploymentLimitExceededException":
                return self._adopt_after_refusal(error, mark.execution, since)
            raise DeploymentRefused(
                f"CodeDeploy could not start a deployment of {self._group_name}: "
                f"{aws_error_message(error)} ({aws_error_code(error)}). "
                "Run `quorumshift doctor` to check the deployment group"
            ) from error
        return StartedDeployment(str(response["deploymentId"]), adopted=False)

    def _adopt_after_refusal(
        self, error: ClientError, execution: str, since: str
    ) -> StartedDeployment:
        """CodeDeploy refused because a deployment is running. Adopt it if it is our own, which
        happens when the reply to an earlier try was lost. Raises ``DeploymentActive`` if it is not.

        A new deployment is missing from the lists for some seconds, so the one that the refusal
        names is also looked up by its id.
        """
        named = list(
            self._finder.describe_all(_DEPLOYMENT_ID_PATTERN.findall(aws_error_message(error)))
        )
        own_id = (
            find_started_by(execution, named)
            or self._finder.find(execution, since)
            or self._find_own_or_refuse(execution, named)
        )
        if own_id:
            return StartedDeployment(own_id, adopted=True)
        raise Transient(
            f"CodeDeploy reports that a deployment of {self._group_name} is in progress, but does "
            f"not list one ({aws_error_message(error)}). If this persists, check the account's "
            "deployment limit in Service Quotas"
        ) from error

    def _find_own_or_refuse(
        self, execution: str, also_consider: Sequence[dict[str, Any]] = ()
    ) -> str | None:
        """Return the ID of this execution's active deployment, or ``None`` if no deployment is
        active.

        Raises ``DeploymentActive`` if another one is. ``also_consider`` holds deployments that
        CodeDeploy may not list yet.
        """
        running = [
            *(deployment for deployment in also_consider if deployment.get("status") in ACTIVE),
            *self._finder.list_active(),
        ]
        own_id = find_started_by(execution, running)
        if own_id:
            return own_id
        for other in running:
            raise DeploymentActive(
                f"deployment {other['deploymentId']} of {self._group_name} is in progress "
                f"({other.get('status')}: {other.get('description') or 'no description'}). Wait "
                "for it to finish or stop it, then try again"
            )
        return None
