"""What is rehearsed: a deployment, the product's or everybody's of today, or none at all."""

from __future__ import annotations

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
from quorumshift_rehearsal.deploying.scheduled import Scheduled
from quorumshift_rehearsal.deploying.starts import Start
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.result import Hook, Outcome
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.waiting import wait_for

if TYPE_CHECKING:
    from quorumshift_rehearsal.between_deployments.scenarios import Scenario


# The deployment that everybody makes today: CodeDeploy alone, and nobody who thinks of votes.


_ENDED = ("Succeeded", "Failed", "Stopped")
_ROLL_BACK = "rollbackDeploymentId"


class PlainDeployment:
    """One deployment of CodeDeploy's: the live task definition with the new image, no hooks, and
    everything else as the deployment group says."""

    def __init__(self, world: World, configuration: Configuration) -> None:
        self._world = world
        self._service = configuration.service
        self._names = configuration.names
        self._codedeploy = world.client("codedeploy")
        self._id = ""

    def start(self) -> None:
        """Register the task definition and create the deployment."""
        names, ecs = self._names, Client(lambda: self._world.client("ecs"))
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
        """Whether it has ended, and the deployment that rolls it back with it."""
        info = self._observe(self._id)
        back = _rolled_back_by(info)
        return info["status"] in _ENDED and (not back or self._observe(back)["status"] in _ENDED)

    def outcome(self) -> tuple[Outcome, str]:
        """What CodeDeploy says of it. It knows of tasks and of traffic, and of no quorum."""
        info = self._observe(self._id)
        if info["status"] == "Succeeded":
            return Outcome.DEPLOYED, ""
        back = _rolled_back_by(info)
        undone = back and self._observe(back)["status"] == "Succeeded"
        cause = str((info.get("errorInformation") or {}).get("message") or info["status"])
        return (Outcome.ROLLED_BACK if undone else Outcome.FAILED), cause

    def states(self) -> tuple[str, ...]:
        """None: there is no state machine."""
        return ()

    def hooks(self) -> tuple[Hook, ...]:
        """None."""
        return ()

    def initiator(self) -> str:
        """Nobody: CodeDeploy keeps no such word."""
        return ""

    def _observe(self, deployment: str) -> Mapping[str, Any]:
        found = self._codedeploy.get_deployment(deploymentId=deployment)
        return dict(found["deploymentInfo"])


def _rolled_back_by(info: Mapping[str, Any]) -> str:
    return str((info.get("rollbackInfo") or {}).get(_ROLL_BACK) or "")


# A service moves from CodeDeploy to ECS's own deployments, under one load
# (docs/blue-green/engines.md).


MOVED = {"deployment.engine": "ecs", "deployment.moved_from_codedeploy": True}
"""What a team changes in its configuration."""


class Move(Execution):
    """CodeDeploy deploys version 2. Then the changed stack is deployed, and ECS deploys what
    serves, which is what is followed."""

    def __init__(self, now: RunningService) -> None:
        super().__init__(now.world, now.configuration.names, now.request)
        self._now = now

    def start(self) -> None:
        """Start the last of the three, or stay with the first if that does not end well."""
        super().start()
        wait_for(self._now.world, self.ended, "the CodeDeploy deployment to finish", math.inf)
        if self.outcome()[0] is not Outcome.DEPLOYED:
            return
        self._now.world.events.say(
            "stage", "redeploying the stacks to migrate the service to the ecs engine"
        )
        provision(self._now.world, self._now.assembly(MOVED))
        self._request = {}
        super().start()


class Deployer(Protocol):
    """One deployment, from its start to its end."""

    def start(self) -> None:
        """Start it. Raises ``NotSeen`` when somebody else was to start it, and did not."""

    def ended(self) -> bool:
        """Whether it has ended, a rollback of it included."""

    def outcome(self) -> tuple[Outcome, str]:
        """How it ended, and the cause where it failed. Raises ``RuntimeError`` when it broke."""

    def states(self) -> tuple[str, ...]:
        """The states of ``deploy`` that it entered."""

    def hooks(self) -> tuple[Hook, ...]:
        """What its hooks answered."""

    def initiator(self) -> str:
        """Who asked for it; empty where nobody kept that."""


VERSION_2 = "version 2"


@dataclass(frozen=True, slots=True)
class Way:
    """One way to deploy, or to leave the service as it is.

    ``about``: a line for the operator.
    ``self_joining``: version 2 is one that votes by itself.
    ``seconds_after``: how long the load goes on after the end.
    ``begin``: makes it.
    ``deploys``: what green will be, :data:`VERSION_2` or what serves anyway.
    ``scenario``: what happens instead, if nothing is deployed.
    ``leaves``: what is different in the service's configuration afterwards.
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


QUORUMSHIFT = Way(
    "quorumshift",
    "votes move to the green tasks before the blue ones stop",
    False,
    1.0,
    lambda now: Execution(now.world, now.configuration.names, now.request),
)
SCHEDULED = Way(
    "schedule",
    "triggered by the service's schedule",
    False,
    1.0,
    lambda now: Scheduled(now.world, now.configuration.names, now.aws.schedules),
    deploys="the current revision again",
)
MOVE = Way(
    "codedeploy-to-ecs",
    "first with CodeDeploy, then again after migrating to the ecs engine",
    False,
    1.0,
    Move,
    leaves=MOVED,
)
BASELINE = Way(
    "baseline",
    "green tasks join as voters, and CodeDeploy stops blue immediately",
    True,
    10.0,
    lambda now: PlainDeployment(now.world, now.configuration),
)
WAYS = {way.name: way for way in (BASELINE, QUORUMSHIFT)}
"""In the order in which they are compared."""
STARTED_BY = {Start.COMMAND: QUORUMSHIFT, Start.SCHEDULE: SCHEDULED}
