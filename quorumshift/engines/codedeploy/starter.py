"""Starts CodeDeploy's deployments, each of them once.

CreateDeployment has no idempotency token. So a step that is repeated first searches for what the
earlier try started.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import code, message
from quorumshift.domain.deployment.appspec import (
    MOST_ALARMS,
    ROLLBACK_EVENTS,
    TOO_MANY_ALARMS,
    Blueprint,
    app_spec,
)
from quorumshift.domain.deployment.marks import Mark, describe
from quorumshift.domain.deployment.progress import alarm_id
from quorumshift.domain.errors import DeploymentActive, DeploymentRefused, Transient
from quorumshift.engines.codedeploy.deployments import ACTIVE, MarkedDeployments, started_by
from quorumshift.engines.codedeploy.groups import alarm_configuration
from quorumshift.ports.deployments import StartedDeployment

_DEPLOYMENT = re.compile(r"\bd-[A-Z0-9]{9,}\b")


class CodeDeployStarter:
    """Implements ``ports.DeploymentStarter`` for one deployment group."""

    def __init__(
        self,
        codedeploy: Any,
        application: str,
        group: str,
        hooks: Mapping[str, str],
        blueprint: Callable[[], Blueprint],
        brought_alarms: Sequence[str] | None = None,
    ) -> None:
        """``hooks``: stage → the function that CodeDeploy calls there. ``blueprint``: reads how the
        serving tasks run; called once a start. ``brought_alarms``: what each deployment adds to the
        alarms of an adopted group; ``None``: our stack has made the group."""
        self._brought_alarms = brought_alarms
        self._codedeploy = codedeploy
        self._marked = MarkedDeployments(codedeploy, application, group)
        self._name = group
        self._hooks = hooks
        self._blueprint = blueprint

    def start(
        self,
        task_definition: str,
        config: str,
        description: str,
        mark: Mark,
        since: str,
        *,
        ignore_alarms: bool = False,
    ) -> StartedDeployment:
        """Create the deployment, or adopt the one that an earlier try of this execution created.
        See ``ports.DeploymentStarter``.

        CodeDeploy rolls back whenever an alarm fires, even if an irreversible deployment cannot be
        undone any more. So ``PollDeployment`` watches the alarms of such a deployment instead.
        """
        unwatched = ignore_alarms or mark.irreversible
        mine = self._marked.find(mark.execution, since) or self._refuse_other(mark.execution)
        if mine:
            return StartedDeployment(mine, adopted=True)
        content = json.dumps(app_spec(task_definition, self._blueprint(), self._hooks))
        try:
            created = self._codedeploy.create_deployment(
                **self._marked.group,
                deploymentConfigName=config,
                description=describe(description, mark),
                revision={
                    "revisionType": "AppSpecContent",
                    "appSpecContent": {"content": content},
                },
                **self._overrides(unwatched, mark.ignored_alarm_ids),
            )
        except ClientError as error:
            if code(error) == "DeploymentLimitExceededException":
                return self._adopt_after_refusal(error, mark.execution, since)
            raise DeploymentRefused(
                f"CodeDeploy could not start a deployment of {self._name}: {message(error)} "
                f"({code(error)}). Run `quorumshift doctor` to check the deployment group"
            ) from error
        return StartedDeployment(str(created["deploymentId"]), adopted=False)

    def _overrides(self, unwatched: bool, ignored_ids: Sequence[str]) -> dict[str, Any]:
        """The settings in which the deployment overrides its group. An adopted group is never
        changed, so its owner has nothing to undo."""
        found: dict[str, Any] = {}
        is_adopted = self._brought_alarms is not None
        if is_adopted:
            found["autoRollbackConfiguration"] = {"enabled": True, "events": [*ROLLBACK_EVENTS]}
        if unwatched:
            found["overrideAlarmConfiguration"] = {"enabled": False}
        elif is_adopted or ignored_ids:
            found["overrideAlarmConfiguration"] = self._alarms_except(ignored_ids)
        return found

    def _alarms_except(self, ignored_ids: Sequence[str]) -> dict[str, Any]:
        """Build the deployment's alarm configuration, without the ignored alarms."""
        group = self._codedeploy.get_deployment_group(**self._marked.group)["deploymentGroupInfo"]
        names = alarm_configuration(group, self._brought_alarms).names
        if len(names) > MOST_ALARMS:
            raise DeploymentRefused(
                f"the deployment of {self._name} would have {len(names)} alarms, but CodeDeploy "
                f"allows {MOST_ALARMS}. In the deployment group, {TOO_MANY_ALARMS}"
            )
        alarms = [{"name": name} for name in names if alarm_id(name) not in ignored_ids]
        return {"enabled": True, "alarms": alarms} if alarms else {"enabled": False}

    def _adopt_after_refusal(
        self, error: ClientError, execution: str, since: str
    ) -> StartedDeployment:
        """CodeDeploy refused because a deployment is running. Adopt it if it is our own, which
        happens when the reply to an earlier try was lost. Raises ``DeploymentActive`` if it is not.

        A new deployment is missing from the lists for some seconds, so the one that the refusal
        names is also looked up by its id.
        """
        named = list(self._marked.described(_DEPLOYMENT.findall(message(error))))
        mine = (
            started_by(execution, named)
            or self._marked.find(execution, since)
            or self._refuse_other(execution, named)
        )
        if mine:
            return StartedDeployment(mine, adopted=True)
        raise Transient(
            f"CodeDeploy reports that a deployment of {self._name} is in progress, but does not "
            f"list one ({message(error)}). If this persists, check the account's deployment limit "
            "in Service Quotas"
        ) from error

    def _refuse_other(self, execution: str, named: Sequence[dict[str, Any]] = ()) -> str | None:
        """The execution's own deployment, if that is the one that runs. Raises ``DeploymentActive``
        for any other."""
        running = [
            *(one for one in named if one.get("status") in ACTIVE),
            *self._marked.active(),
        ]
        mine = started_by(execution, running)
        if mine:
            return mine
        for other in running:
            raise DeploymentActive(
                f"deployment {other['deploymentId']} of {self._name} is in progress "
                f"({other.get('status')}: {other.get('description') or 'no description'}). Wait "
                "for it to finish or stop it, then try again"
            )
        return None
