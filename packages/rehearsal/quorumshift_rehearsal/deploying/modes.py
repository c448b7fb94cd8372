"""Rehearsal modes: what happens once the service is running, such as a deployment with or without
quorumshift.

*Version 1* is the image that the service starts with, and *version 2* is the new image.
"""

import json
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Protocol

from awsstage.cloudformation.provision import provision
from awsstage.core.world import World
from awsstage.ecr.images import registry
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.service import EcsService
from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.config import Configuration
from quorumshift.domain.deployment.appspec import build_app_spec
from quorumshift_rehearsal.deploying.execution import Execution
from quorumshift_rehearsal.deploying.scheduled import ScheduledExecution
from quorumshift_rehearsal.deploying.starts import Start
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Hook, Outcome
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.waiting import wait_for

if TYPE_CHECKING:
    from quorumshift_rehearsal.between_deployments.scenarios import Scenario


_FINAL_STATUSES = ("Succeeded", "Failed", "Stopped")
_ROLLBACK_ID_KEY = "rollbackDeploymentId"


class PlainDeployment:
    """The baseline: a CodeDeploy deployment without quorumshift. It deploys the live task
    definition with the new image, using the deployment group's settings and no hooks."""

    def __init__(self, world: World, configuration: Configuration) -> None:
        self._world = world
        self._service = configuration.service
        self._names = configuration.names
        self._codedeploy = world.client("codedeploy")
        self._id = ""

    def start(self) -> None:
        """Register the task definition and create the deployment."""
        names = self._names
        ecs = Client(lambda: self._world.client("ecs"))
        service = EcsService(ecs, names.cluster, names.service, self._service.container)
        definitions = EcsTaskDefinitions(ecs, names.family, self._service.container, service.live)
        revision, _ = definitions.with_image(f"{registry()}/{names.repository}:{NEW_TAG}")
        content = build_app_spec(revision, service.blueprint(self._service.port), hooks={})
        del content["Hooks"]
        self._id = self._codedeploy.create_deployment(
            applicationName=names.application,
            deploymentGroupName=names.deployment_group,
            description="without quorumshift",
            revision={
                "revisionType": "AppSpecContent",
                "appSpecContent": {"content": json.dumps(content)},
            },
        )["deploymentId"]

    def ended(self) -> bool:
        """Return whether the deployment and its rollback, if any, have ended."""
        info = self._fetch_deployment(self._id)
        rollback_id = _get_rollback_id(info)
        return info["status"] in _FINAL_STATUSES and (
            not rollback_id or self._fetch_deployment(rollback_id)["status"] in _FINAL_STATUSES
        )

    def outcome(self) -> tuple[Outcome, str]:
        """Return the outcome and cause that CodeDeploy reports. CodeDeploy considers only tasks and
        traffic, so it can report success without a quorum."""
        info = self._fetch_deployment(self._id)
        if info["status"] == "Succeeded":
            return Outcome.DEPLOYED, ""
        rollback_id = _get_rollback_id(info)
        rolled_back = rollback_id and self._fetch_deployment(rollback_id)["status"] == "Succeeded"
        cause = str((info.get("errorInformation") or {}).get("message") or info["status"])
        return (Outcome.ROLLED_BACK if rolled_back else Outcome.FAILED), cause

    def states(self) -> tuple[str, ...]:
        """Return no states, because no state machine is involved."""
        return ()

    def hooks(self) -> tuple[Hook, ...]:
        """Return no results, because the deployment has no hooks."""
        return ()

    def initiator(self) -> str:
        """Return an empty string, because CodeDeploy doesn't record an initiator."""
        return ""

    def _fetch_deployment(self, deployment_id: str) -> Mapping[str, Any]:
        response = self._codedeploy.get_deployment(deploymentId=deployment_id)
        return dict(response["deploymentInfo"])


def _get_rollback_id(info: Mapping[str, Any]) -> str:
    return str((info.get("rollbackInfo") or {}).get(_ROLLBACK_ID_KEY) or "")


MIGRATION_OVERRIDES = {"deployment.engine": "ecs", "deployment.moved_from_codedeploy": True}
"""The configuration changes that migrate a service from CodeDeploy to the ``ecs`` engine."""


class EngineMigration(Execution):
    """Migrates a service from CodeDeploy to the ``ecs`` engine under continuous load
    (docs/blue-green/engines.md). The results are those of the last execution."""

    def __init__(self, service: RunningService) -> None:
        super().__init__(service.world, service.configuration.names, service.request)
        self._service = service

    def start(self) -> None:
        """Deploy version 2 with CodeDeploy and wait for the outcome. If it succeeds, update the
        stacks, and start redeploying the current revision with ECS."""
        super().start()
        wait_for(self._service.world, self.ended, "the CodeDeploy deployment to finish", math.inf)
        if self.outcome()[0] is not Outcome.DEPLOYED:
            return
        self._service.world.events.say(
            "stage", "redeploying the stacks to migrate the service to the ecs engine"
        )
        provision(self._service.world, self._service.assembly(MIGRATION_OVERRIDES))
        self._request = {}
        super().start()


class Deployer(Protocol):
    """A deployment or scenario that a rehearsal starts and follows to its end."""

    def start(self) -> None:
        """Start the deployment. Raises ``NotSeen`` if something else, such as a schedule, should
        have started it and didn't."""

    def ended(self) -> bool:
        """Return whether the deployment and its rollback, if any, have ended."""

    def outcome(self) -> tuple[Outcome, str]:
        """Return the outcome, and the cause of any failure. Raises ``RuntimeError`` if the
        execution crashed."""

    def states(self) -> tuple[str, ...]:
        """Return the states that the ``deploy`` state machine entered."""

    def hooks(self) -> tuple[Hook, ...]:
        """Return the lifecycle hooks' results."""

    def initiator(self) -> str:
        """Return who requested the deployment, or an empty string if that wasn't recorded."""


VERSION_2 = "version 2"


@dataclass(frozen=True, slots=True)
class RehearsalMode:
    """What a rehearsal does once the service is running: a kind of deployment, or a scenario.

    ``about``: the description that the user sees.
    ``self_joining``: whether version 2's nodes join as voters on their own.
    ``seconds_after``: how long the load continues after the deployment ends.
    ``begin``: creates the deployer, without starting it.
    ``deploys``: describes what is deployed: :data:`VERSION_2` or the current revision.
    ``scenario``: the scenario that runs instead of a deployment, if any.
    ``leaves``: the configuration overrides that apply after the run.
    ``guarded``: ``False`` for a rolling deployment without locks.
    """

    name: str
    about: str
    self_joining: bool
    seconds_after: float
    begin: Callable[[RunningService], Deployer]
    deploys: str = VERSION_2
    scenario: Scenario | None = None
    leaves: Mapping[str, Any] = field(default_factory=dict)
    guarded: bool = True

    def __str__(self) -> str:
        return f"{self.name if self.scenario else f'deploying {self.deploys}'}: {self.about}"


QUORUMSHIFT = RehearsalMode(
    "quorumshift",
    "votes move to the green tasks before the blue ones stop",
    self_joining=False,
    seconds_after=1.0,
    begin=lambda service: Execution(service.world, service.configuration.names, service.request),
)
SCHEDULED = RehearsalMode(
    "schedule",
    "triggered by the service's schedule",
    self_joining=False,
    seconds_after=1.0,
    begin=lambda service: ScheduledExecution(
        service.world, service.configuration.names, service.aws.schedules
    ),
    deploys="the current revision again",
)
ENGINE_MIGRATION = RehearsalMode(
    "codedeploy-to-ecs",
    "first with CodeDeploy, then again after migrating to the ecs engine",
    self_joining=False,
    seconds_after=1.0,
    begin=EngineMigration,
    leaves=MIGRATION_OVERRIDES,
)
BASELINE = RehearsalMode(
    "baseline",
    "green tasks join as voters, and CodeDeploy stops blue immediately",
    self_joining=True,
    seconds_after=10.0,
    begin=lambda service: PlainDeployment(service.world, service.configuration),
)
COMPARED_MODES = {way.name: way for way in (BASELINE, QUORUMSHIFT)}
"""The blue/green modes that ``--baseline`` compares, in the order in which they run."""
MODE_BY_START = {Start.COMMAND: QUORUMSHIFT, Start.SCHEDULE: SCHEDULED}
