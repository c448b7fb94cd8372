"""Starts deployments that ECS itself makes, each of them once.

ECS refuses no second deployment: it would stop the first one. And UpdateService has no idempotency
token. So a step that is repeated first searches for what the earlier try started, and for any
deployment that is in progress. ECS may list a deployment late, but the service has its mark at
once.

Two executions may both check before either starts. Then ECS stops the first deployment, before any
vote has moved, and its execution must not take the second one for its own.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message
from quorumshift.adapters.aws.load_balancer import describe_rules
from quorumshift.adapters.aws.newer_fields import RAW
from quorumshift.domain.deployment.existing_service import ExistingService, is_of_codedeploy
from quorumshift.domain.deployment.metadata import DeploymentMetadata, append_metadata
from quorumshift.domain.deployment.strategy import RECONCILE, parse_strategy, stage_of_hook
from quorumshift.domain.errors import DeploymentActive, DeploymentRefused, Transient
from quorumshift.engines.ecs.hook_call import DESCRIPTION_KEY, STARTED_AT_KEY
from quorumshift.engines.ecs.listing import (
    ACTIVE,
    ListedDeployments,
    LoggedDetails,
    get_deployment_id,
)
from quorumshift.ports.deployments import StartedDeployment
from quorumshift.ports.system import Clock

_FIRST = stage_of_hook("BeforeInstall")
_BEFORE_FIRST_HOOK = ("", RECONCILE, _FIRST)
_OF_STRATEGY = ("linearConfiguration", "canaryConfiguration")
_LISTED_LATE = "the deployment has started, but ECS does not list it yet; try again"


class ServiceStarter:
    """Implements ``ports.DeploymentStarter`` for one service under the ECS controller."""

    def __init__(
        self,
        ecs: Any,
        cluster: str,
        service: str,
        logged: LoggedDetails,
        clock: Clock,
        *,
        bake_minutes: int = 0,
        handover_waits: bool = False,
        takeover: ServiceTakeover | None = None,
    ) -> None:
        """``bake_minutes``: how long blue stays after the votes have left it. Blue of a deployment
        that cannot be undone is of no use, and stops at once. ``handover_waits``: whether the
        finished handover waits for blue's users or for the alarms. ``takeover``: for a service that
        gets our hooks from no stack."""
        self._bake_minutes = bake_minutes
        self._waits_after_votes_move = bool(bake_minutes or handover_waits)
        self._takeover = takeover
        self._ecs = ecs
        self._which = {"cluster": cluster, "service": service}
        self._listed = ListedDeployments(ecs, cluster, service, logged)
        self._clock = clock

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
        """Update the service, or adopt the deployment that an earlier try of this execution began.
        See ``ports.DeploymentStarter``.

        The service keeps everything else that its stack says about deployments, so that the hooks
        also guard deployments that somebody else starts.
        """
        if mine := self._find(mark.execution, since):
            return StartedDeployment(mine, adopted=True)
        earlier = self._ids(since)
        self._refuse_other()
        # During such a wait, ECS would roll back for an alarm even if no old task were left.
        # Otherwise its alarms stay on, because they also protect other tools' deployments.
        if self._waits_after_votes_move and not ignore_alarms:
            mark = mark.leave_alarms_to_poll()
        details = {
            DESCRIPTION_KEY: append_metadata(description, mark),
            STARTED_AT_KEY: self._clock.now(),
        }
        service = self._listed.describe_service(whole=True)
        lacking = self._takeover.lacking(service, task_definition) if self._takeover else {}
        configuration = self._configuration(
            service.get("deploymentConfiguration") or {},
            details,
            parse_strategy(config).build_configuration(
                0 if mark.irreversible else self._bake_minutes
            ),
            # ECS has no per-deployment alarm list, and removing a name would be permanent. So
            # PollDeployment watches the remaining alarms when some are ignored.
            watched=not (
                ignore_alarms or mark.may_be_unsafe_to_roll_back or mark.ignored_alarm_ids
            ),
        )
        update = {
            **self._which,
            "taskDefinition": task_definition,
            "deploymentConfiguration": configuration,
            "forceNewDeployment": True,  # also for the revision that serves
            **lacking,
        }
        try:
            self._ecs.update_service(**self._which, **{RAW: update})
        except ClientError as error:
            raise DeploymentRefused(
                f"ECS could not deploy {self._which['service']}: "
                f"{aws_error_message(error)} ({aws_error_code(error)}). "
                "Run `quorumshift doctor` to check the service"
            ) from error
        begun = sorted(self._ids(since) - earlier)
        return StartedDeployment(self._own(begun, mark.execution, since), adopted=False)

    def _ids(self, since: str) -> set[str]:
        return set(map(get_deployment_id, self._listed.list_summaries(createdAt={"after": since})))

    def _own(self, begun: list[str], execution: str, since: str) -> str:
        """Which of the deployments that have just begun is this execution's. ECS may not show a
        mark before the first hook was called; one that has begun alone needs none."""
        if not begun:
            raise Transient(_LISTED_LATE)
        marked = self._listed.list_ours(createdAt={"after": since})
        whose = {get_deployment_id(one): mark.execution for one, mark in marked}
        alone = execution if len(begun) == 1 else None
        if mine := [one for one in begun if whose.get(one, alone) == execution]:
            return mine[0]
        raise Transient(
            f"another deployment of {self._which['service']} started at the same time, and "
            f"quorumshift cannot identify its own yet (ECS lists {', '.join(begun)}); try again"
        )

    def _find(self, execution: str, since: str) -> str:
        for one, mark in self._listed.list_ours(createdAt={"after": since}):
            if mark.execution == execution:
                return get_deployment_id(one)
        return ""

    def _refuse_other(self) -> None:
        running = self._listed.list_summaries(status=list(ACTIVE))
        for one in self._listed.describe_all([each["serviceDeploymentArn"] for each in running]):
            whose = self._listed.read_description(one)
            if not whose and str(one.get("lifecycleStage") or "") in _BEFORE_FIRST_HOOK:
                raise Transient(
                    f"ECS deployment {get_deployment_id(one)} has just started, and quorumshift "
                    "cannot tell who started it until the first hook runs"
                )
            whose = whose or "not started by quorumshift"
            raise DeploymentActive(
                f"deployment {get_deployment_id(one)} of {self._which['service']} is in progress "
                f"({one['status']}: {whose}). Wait for it to finish or stop it, then try again"
            )

    def _configuration(
        self,
        has: Mapping[str, Any],
        details: Mapping[str, Any],
        shift: Mapping[str, Any],
        *,
        watched: bool,
    ) -> dict[str, Any]:
        """The service's deployment configuration (``has``), with our mark, this deployment's
        traffic strategy, and its alarms on or off. Raises ``DeploymentRefused`` if it has no
        hook of ours, and ``Transient`` if it has our mark already."""
        if any(
            _details(one).get(DESCRIPTION_KEY) == details[DESCRIPTION_KEY]
            for one in has.get("lifecycleHooks") or ()
        ):
            raise Transient(_LISTED_LATE)
        if self._takeover:
            has = self._takeover.guarded(has)
        hooks = [dict(one) for one in has.get("lifecycleHooks") or ()]
        first = require_first_hook(hooks, self._which["service"])
        first["hookDetails"] = {**_details(first), **details}
        kept = {name: value for name, value in has.items() if name not in _OF_STRATEGY}
        if (alarms := has.get("alarms") or {}).get("alarmNames"):
            kept["alarms"] = {**alarms, "enable": watched}
        return {**kept, **shift, "lifecycleHooks": hooks}


def _details(hook: Mapping[str, Any]) -> dict[str, Any]:
    details = hook.get("hookDetails")
    return details if isinstance(details, dict) else {}


def require_first_hook(hooks: Iterable[dict[str, Any]], service: str) -> dict[str, Any]:
    """Return the hook that carries our mark. Raises ``DeploymentRefused`` if there is none."""
    first = next((one for one in hooks if _FIRST in one.get("lifecycleStages", ())), None)
    if first is None:
        raise DeploymentRefused(
            f"service {service} has no {_FIRST} lifecycle hook, so its Raft "
            "cluster would be unprotected. Deploy the stack again to restore the hook. Nothing "
            "was deployed"
        )
    return first


def check_migration(service: Mapping[str, Any], task_definition: str, *, moves: bool) -> None:
    """Raise ``DeploymentRefused`` if CodeDeploy deploys the service, and ECS can't take over."""
    if not is_of_codedeploy(service):
        return
    if not moves:
        raise DeploymentRefused(
            "the service uses CodeDeploy, and migrating it to the ecs engine is permanent. "
            "To confirm, set deployment.moved_from_codedeploy = true (see "
            "docs/blue-green/engines.md). Nothing was deployed"
        )
    sets = service.get("taskSets") or ()
    if len(sets) != 1:
        raise DeploymentRefused(
            f"the service has {len(sets)} CodeDeploy task sets, but migrating to the ecs "
            "engine requires exactly one. Wait for the old tasks to stop, then try again. "
            "Nothing was deployed"
        )
    if sets[0]["taskDefinition"] != task_definition:
        raise DeploymentRefused(
            "cannot change the version while migrating from CodeDeploy to the ecs engine. "
            "Run `quorumshift deploy` without an image first, then deploy the new version. "
            "Nothing was deployed"
        )


class ServiceTakeover:
    """Adds our hooks and listener rules to an existing service, with each deployment."""

    def __init__(
        self, elbv2: Any, existing: ExistingService, hook_prefix: str, *, moves: bool
    ) -> None:
        """``hook_prefix``: the function of a hook is called ``<hook_prefix><hook-name>``.
        ``moves``: the team wants it taken from CodeDeploy, which cannot be undone."""
        self._elbv2 = elbv2
        self._existing = existing
        self._moves = moves
        self._hook_prefix = hook_prefix

    def lacking(self, service: Mapping[str, Any], task_definition: str) -> dict[str, Any]:
        """The UpdateService parameters that the service still lacks. ``service``: as
        DescribeServices returns it.

        Raises ``DeploymentRefused`` if CodeDeploy still deploys it and ``task_definition`` is not
        the one that serves. AWS does not say how such a deployment is rolled back, so there must be
        no version to take back.
        """
        if is_of_codedeploy(service):
            check_migration(service, task_definition, moves=self._moves)
            self._refuse_unnamed_group()
        return self._existing.routes(service, self._rules)

    def guarded(self, has: Mapping[str, Any]) -> dict[str, Any]:
        """See ``ExistingService.guarded``."""
        return self._existing.guarded(has, self._hook_prefix)

    def _refuse_unnamed_group(self) -> None:
        """Refuse a target group that no listener names. ECS would notice only after the takeover
        (Amazon ECS Developer Guide, "Troubleshooting Amazon ECS blue/green deployments").
        CodeDeploy needs no such thing."""
        listeners = (self._existing.production, self._existing.test)
        named = {group for one in listeners for its in self._groups(one).values() for group in its}
        for group in self._existing.groups:
            if group not in named:
                raise DeploymentRefused(
                    f"neither listener references target group {group}, so ECS could not deploy "
                    "the service after the migration. Add the target group to both listeners' "
                    "default actions with weight 0. Nothing was deployed"
                )

    def _rules(self, listener: str) -> list[str]:
        ours = set(self._existing.groups)
        return [rule for rule, groups in self._groups(listener).items() if groups & ours]

    def _groups(self, listener: str) -> dict[str, set[str]]:
        """Each rule of the listener → the target groups that it names."""
        rules = describe_rules(self._elbv2, ListenerArn=listener)
        return {rule.arn: set(rule.weights) for rule in rules}
