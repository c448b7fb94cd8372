"""The state of one service deployment, and its description in API responses.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/service-deployment.html
"""

import secrets
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from awsstage.core.interruptible_thread import InterruptibleOperation
from awsstage.core.world import ACCOUNT, REGION
from awsstage.ecs.deployment_configuration import Breaker, Configuration, Hook
from awsstage.ecs.deployments import breaker
from awsstage.ecs.deployments.alarms import AlarmWatch
from awsstage.ecs.deployments.errors import Deleted, Failed, Stopped
from awsstage.ecs.deployments.hooks import HookRun
from awsstage.ecs.deployments.revisions import Revision
from awsstage.ecs.deployments.routes import Routes
from awsstage.ecs.tasks.record import now
from awsstage.ecs.uncertain import Uncertain

PENDING = "PENDING"
IN_PROGRESS = "IN_PROGRESS"
SUCCESSFUL = "SUCCESSFUL"
STOP_REQUESTED = "STOP_REQUESTED"
STOPPED = "STOPPED"
ROLLBACK_REQUESTED = "ROLLBACK_REQUESTED"
ROLLBACK_IN_PROGRESS = "ROLLBACK_IN_PROGRESS"
ROLLBACK_SUCCESSFUL = "ROLLBACK_SUCCESSFUL"
ROLLBACK_FAILED = "ROLLBACK_FAILED"
ENDED = (SUCCESSFUL, STOPPED, ROLLBACK_SUCCESSFUL, ROLLBACK_FAILED)


ALARM_BAKE = 30.0
"""The bake time in minutes under ``bakes_for_alarms``. AWS doesn't say how it computes this."""
PRE_PRODUCTION = "PRE_PRODUCTION_TRAFFIC_SHIFT"
PRODUCTION = "PRODUCTION_TRAFFIC_SHIFT"
TEST = "TEST_TRAFFIC_SHIFT"
CLEAN_UP = "CLEAN_UP"


def describe_configuration(configuration: dict[str, Any], uncertain: Uncertain) -> dict[str, Any]:
    """Return a deployment configuration for an API response, without ``hookDetails`` if the
    simulator is set to hide them."""
    if uncertain.shows_hook_details or not configuration.get("lifecycleHooks"):
        return configuration
    hooks = [
        {name: value for name, value in hook.items() if name != "hookDetails"}
        for hook in configuration["lifecycleHooks"]
    ]
    return {**configuration, "lifecycleHooks": hooks}


@dataclass(eq=False)
class ServiceDeployment(InterruptibleOperation):
    """A deployment from the ``source`` revision (``None`` for a new service) to ``target``.

    ``raw_configuration``: the deployment configuration in the API's format.
    ``others``: further revisions that earlier deployments have left behind.
    ``production``, ``test``: the target's percentage of each kind of traffic.
    ``weights_before_rollback``: both percentages when the rollback began.
    ``hooks``: the hook runs of the current stage.
    """

    target: Revision
    source: Revision | None
    configuration: Configuration
    raw_configuration: dict[str, Any]
    watch: AlarmWatch
    uncertain: Uncertain
    others: list[Revision] = field(default_factory=list)
    id: str = field(default_factory=lambda: secrets.token_urlsafe(16)[:21])
    status: str = PENDING
    reason: str = ""
    stage: str = ""
    routes: Routes | None = None
    production: float = 0.0
    test: float = 0.0
    weights_before_rollback: tuple[float, float] | None = None
    created: datetime = field(default_factory=now)
    updated: datetime = field(default_factory=now)
    started: datetime | None = None
    finished: datetime | None = None
    stopped: datetime | None = None
    rollback: dict[str, Any] = field(default_factory=dict)
    hooks: list[HookRun] = field(default_factory=list)
    _details: dict[int, dict[str, Any]] = field(default_factory=dict)
    _final_description: dict[str, Any] | None = None

    @property
    def arn(self) -> str:
        """``…:service-deployment/CLUSTER/SERVICE/ID``."""
        service = self.target.service
        path = f"{service.cluster}/{service.name}/{self.id}"
        return f"arn:aws:ecs:{REGION}:{ACCOUNT}:service-deployment/{path}"

    @property
    def active(self) -> bool:
        """Whether the deployment has yet to reach a final status."""
        return self.status not in ENDED

    @property
    def breaker(self) -> Breaker:
        """The circuit breaker's settings, or a disabled breaker if the strategy ignores them."""
        applies = self.configuration.rolls or self.uncertain.breaks_circuit
        return self.configuration.breaker if applies else Breaker()

    @property
    def bake(self) -> float:
        """The bake time in minutes. Under ``bakes_for_alarms``, alarms lengthen a bake time of
        0."""
        minutes = self.configuration.bake
        alarms = self.configuration.alarms.names
        return ALARM_BAKE if alarms and not minutes and self.uncertain.bakes_for_alarms else minutes

    def start(self) -> None:
        """Move from PENDING to IN_PROGRESS."""
        self.started = now()
        self.set_status(IN_PROGRESS)

    def enter(self, stage: str) -> None:
        """Begin a lifecycle stage, and clear the previous stage's hook runs."""
        self.stage, self.updated, self.hooks = stage, now(), []

    def details_of(self, hook: Hook) -> dict[str, Any]:
        """Return a hook's mutable ``hookDetails``, with whatever it has added in this
        deployment."""
        return self._details.setdefault(id(hook), dict(hook.details))

    def fail(self, why: Failed | Stopped) -> bool:
        """Interrupt the deployment with a failure. Return false if it's too late, because the
        deployment is already interrupted, rolling back, cleaning up or over."""
        with self.changed:
            if self.status not in (PENDING, IN_PROGRESS) or self.stage == CLEAN_UP:
                return False
            return self.interrupt(why)

    def overrule(self, why: Exception) -> None:
        """Interrupt the deployment, replacing any earlier interruption except a deletion."""
        with self.changed:
            if not isinstance(self.interruption, Deleted):
                self.interruption = why
                self.changed.notify_all()

    def set_status(self, status: str, reason: str = "") -> None:
        """Change the status. A final status freezes the description, including its task counts."""
        with self.changed:
            self.reason = reason or self.reason
            self.updated = now()
            if status in ENDED:
                self.finished = self.updated
            if status == STOPPED:
                self.stopped = self.updated
            self.status = status
            if status in ENDED:
                self._final_description = self.describe()
            self.changed.notify_all()

    def brief(self) -> dict[str, Any]:
        """Return the deployment's entry in a ListServiceDeployments response."""
        service = self.target.service.record
        description = {
            "serviceDeploymentArn": self.arn,
            "serviceArn": service.arn,
            "clusterArn": service.cluster_arn,
            "createdAt": self.created,
            "startedAt": self.started,
            "finishedAt": self.finished,
            "targetServiceRevisionArn": self.target.arn,
            "status": self.status,
            "statusReason": self.reason or None,
        }
        return {key: value for key, value in description.items() if value is not None}

    def describe(self) -> dict[str, Any]:
        """Return the deployment's entry in a DescribeServiceDeployments response."""
        if self._final_description is not None:
            return self._final_description
        description = self.brief()
        del description["targetServiceRevisionArn"]
        stale_weights = None if self.uncertain.resets_weights else self.weights_before_rollback
        production, test = stale_weights or (self.production, self.test)
        sources: list[dict[str, Any]] = []
        if self.source and self._should_list_source(self.source):
            sources = [
                {**self.source.summary(), **self._describe_weights(100.0 - production, 100 - test)}
            ]
            sources += [other.summary() for other in self.others]
        description |= {
            "updatedAt": self.updated,
            "sourceServiceRevisions": sources,
            "targetServiceRevision": {
                **self.target.summary(),
                **self._describe_weights(production, test),
            },
            "deploymentConfiguration": describe_configuration(
                self.raw_configuration, self.uncertain
            ),
            "alarms": self.watch.describe(),
            "deploymentCircuitBreaker": breaker.describe(
                self.breaker, self.target, active=self.active
            ),
            "lifecycleHookDetails": [hook_run.describe() for hook_run in self.hooks],
        }
        if self.stage:
            hidden = self.stage == PRE_PRODUCTION and not self.uncertain.shows_pre_production
            description["lifecycleStage"] = PRODUCTION if hidden else self.stage
        if self.stopped:
            description["stoppedAt"] = self.stopped
        if self.rollback:
            description["rollback"] = self.rollback
        return description

    def _should_list_source(self, source: Revision) -> bool:
        """Return whether to list the source revision. ECS may omit one that CodeDeploy created."""
        return self.uncertain.revises_task_sets or not source.task_set.of_codedeploy

    def _describe_weights(self, production: float, test: float) -> dict[str, float]:
        if self.routes is None:
            return {}
        weights = {"requestedProductionTrafficWeight": production}
        return weights | ({"requestedTestTrafficWeight": test} if self.routes.test else {})
