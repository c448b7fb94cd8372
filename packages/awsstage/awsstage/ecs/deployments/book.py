"""All service deployments and service revisions of the stage."""

from __future__ import annotations

import threading
from collections.abc import Mapping, Sequence
from typing import Any

import botocore.exceptions
from moto.ecs.exceptions import ECSException

from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import invalid, read
from awsstage.ecs.deployments.alarms import AlarmWatch
from awsstage.ecs.deployments.errors import Deleted, Failed, Stopped
from awsstage.ecs.deployments.hooks import AWAITING_ACTION, FAILED, SUCCEEDED
from awsstage.ecs.deployments.lifecycle import Lifecycle
from awsstage.ecs.deployments.models import (
    CLEAN_UP,
    IN_PROGRESS,
    PENDING,
    ROLLBACK_REQUESTED,
    ROLLBACK_SUCCESSFUL,
    STOP_REQUESTED,
    SUCCESSFUL,
    ServiceDeployment,
)
from awsstage.ecs.deployments.revisions import Revision, revised
from awsstage.ecs.deployments.rolling import RollingLifecycle
from awsstage.ecs.services import Service
from awsstage.ecs.uncertain import Survivor, Uncertain
from awsstage.elb import forwarding


class Deployments:
    """Those that ECS itself makes. CodeDeploy's are CodeDeploy's.

    ``uncertain``: how AWS behaves where nobody knows.
    """

    def __init__(self, world: World) -> None:
        self.uncertain = Uncertain()
        self._world = world
        self._deployments: dict[str, ServiceDeployment] = {}
        self._revisions: dict[str, Revision] = {}
        self._threads: dict[str, threading.Thread] = {}
        self._lock = threading.RLock()

    def join(self) -> None:
        """Wait until the threads have ended; the world is stopping."""
        for thread in self._threads.values():
            thread.join(5)

    def begin(self, service: Service, source: Revision | None) -> ServiceDeployment:
        """Deploy the service as its record says now. ``source``: what it was. Deployments that
        have not ended make way."""
        asked = dict(service.record.kept["deploymentConfiguration"])
        configuration = read(asked)
        watch = AlarmWatch(self._world, configuration.alarms)
        with service.lock, self._lock:
            earlier = [one for one in self.of(service) if one.active]
            deployment = service.deployment = ServiceDeployment(
                self._new(service), source, configuration, asked, watch, self.uncertain
            )
            if configuration.rolls:
                known = [self._revisions.get(one.revision_arn) for one in service.task_sets]
                replacing = (source, deployment.target)
                deployment.others = [one for one in known if one and one not in replacing]
            self._deployments[deployment.arn] = deployment
            for one in earlier:
                with one.changed:
                    if one.active:
                        one.turn(STOP_REQUESTED)
                        one.overrule(Stopped("Service deployment stopped by a newer deployment."))
            thread = threading.Thread(
                target=self._act,
                args=(deployment, [self._threads[one.arn] for one in earlier]),
                name=f"deployment-{deployment.id}",
                daemon=True,
            )
            self._threads[deployment.arn] = thread
            thread.start()
        return deployment

    def current(self, service: Service) -> Revision | None:
        """What the service is now; ``None`` while it is nothing yet."""
        with self._lock:
            for task_set in service.task_sets:
                if task_set.status == "PRIMARY":
                    made = Revision(service, task_set, revised(service.record), completed=True)
                    return self._revisions.setdefault(task_set.revision_arn, made)
        return None

    def of(self, service: Service) -> list[ServiceDeployment]:
        """The service's, the newest first."""
        with self._lock:
            mine = [one for one in self._deployments.values() if one.target.service is service]
            return mine[::-1]

    def get(self, arn: str) -> ServiceDeployment | None:
        """By ARN."""
        return self._deployments.get(arn)

    def revision(self, arn: str) -> Revision | None:
        """By ARN."""
        return self._revisions.get(arn)

    def stop(self, deployment: ServiceDeployment, kind: str) -> None:
        """StopServiceDeployment, ``kind``: ROLLBACK or ABORT."""
        if kind == "ABORT" and not self.uncertain.takes_abort:
            raise invalid("Invalid stopType. Valid values are: ROLLBACK")
        with deployment.changed:
            stopping = deployment.active and deployment.status not in (PENDING, IN_PROGRESS)
            if stopping:
                return  # it goes on with that
            cleans = deployment.stage == CLEAN_UP and not self.uncertain.stops_in_clean_up
            if cleans or not deployment.active:
                raise ECSException(
                    "ConflictException",
                    f"The service deployment is {deployment.status}, and its stage is"
                    f" {deployment.stage}: it can no longer be stopped.",
                )
            if kind == "ABORT":
                deployment.turn(STOP_REQUESTED)
                deployment.overrule(Stopped("Service deployment stopped by user request."))
            else:
                deployment.turn(ROLLBACK_REQUESTED)
                deployment.interrupt(Failed("Service deployment rolled back by user."))

    def proceed(self, deployment: ServiceDeployment, hook: str, action: str) -> None:
        """ContinueServiceDeployment, ``action``: CONTINUE or ROLLBACK."""
        with deployment.changed:
            paused = [one for one in deployment.hooks if one.id == hook and one.is_open]
            if not paused or paused[0].status != AWAITING_ACTION:
                raise invalid(f"The service deployment does not wait for the hook {hook}.")
            if action == "CONTINUE":
                paused[0].settle(SUCCEEDED)
            else:
                paused[0].settle(FAILED, f"Pause hook {hook} was rolled back by user request.")

    def forget(self, service: Service) -> None:
        """A service takes its deployments with it."""
        with self._lock:
            gone = self.of(service)
            for deployment in gone:
                del self._deployments[deployment.arn]
        for deployment in gone:
            deployment.overrule(Deleted())

    def _new(self, service: Service) -> Revision:
        """The service as its record says, without tasks."""
        record = service.record
        task_set = service.add_task_set(
            record.task_definition,
            balancers=_rolling_balancers(service) if service.rolls else [],
            network=record.network_configuration,
            launch=service.launch(),
            scale=0.0,
        )
        if service.rolls:
            task_set.launches, task_set.rollout = False, ("IN_PROGRESS", "")
            service.roll_to(task_set)
        else:
            service.make_primary(task_set.id)
        revision = Revision(service, task_set, revised(record))
        with self._lock:
            self._revisions[revision.arn] = revision
        return revision

    def _last_completed(self, service: Service) -> Revision | None:
        with self._lock:
            newest = reversed(self._revisions.values())
            return next((one for one in newest if one.service is service and one.completed), None)

    def _act(self, deployment: ServiceDeployment, earlier: Sequence[threading.Thread]) -> None:
        """What a deployment's thread does."""
        for thread in earlier:
            thread.join()
        service = deployment.target.service
        if deployment.configuration.rolls:
            completed = self._last_completed(service)
            RollingLifecycle(self._world, deployment, completed, self._new).run()
            return
        standing = self._standing(deployment)
        how = self.uncertain.survivor
        deployment.source = choose_survivor(self._world, standing, self.of(service), how)
        deployment.others = [one for one in standing if one is not deployment.source]
        Lifecycle(self._world, deployment).run()

    def _standing(self, deployment: ServiceDeployment) -> list[Revision]:
        """The revisions with tasks before this one. One that never got any is over."""
        standing = []
        for task_set in list(deployment.target.service.task_sets):
            revision = self._revisions.get(task_set.revision_arn)
            if revision is None or revision is deployment.target or task_set.status == "DRAINING":
                continue
            if task_set.scale or task_set.present():
                standing.append(revision)
            else:
                task_set.drain()
        return standing


def _rolling_balancers(service: Service) -> list[Mapping[str, Any]]:
    """The service's. If blue/green deployments have left the traffic in the alternate target group,
    new tasks join that one."""
    primary = [one for one in service.task_sets if one.status == "PRIMARY"]
    serving = {each["targetGroupArn"] for one in primary for each in one.balancers}
    balancers = []
    for balancer in service.record.load_balancers:
        alternate = (balancer.get("advancedConfiguration") or {}).get("alternateTargetGroupArn")
        balancers.append(balancer | ({"targetGroupArn": alternate} if alternate in serving else {}))
    return balancers


# Which revision stays when a deployment begins during another one.


def choose_survivor(
    world: World, standing: Sequence[Revision], earlier: Sequence[ServiceDeployment], how: Survivor
) -> Revision | None:
    """``standing``: the revisions that have tasks. ``earlier``: the service's deployments, the
    newest first."""
    if how == "completed":
        chosen = [one for one in map(_completed, earlier) if one in standing]
    else:
        groups = _by_traffic(world, standing)
        chosen = [one for group in groups for one in standing[::-1] if one.group == group]
    return next(iter([*chosen, *standing]), None)


def _completed(deployment: ServiceDeployment) -> Revision | None:
    """What the service was when it ended."""
    ends = {SUCCESSFUL: deployment.target, ROLLBACK_SUCCESSFUL: deployment.source}
    return ends.get(deployment.status)


def _by_traffic(world: World, standing: Sequence[Revision]) -> list[str]:
    """The target groups, that with most of the production traffic first."""
    rules = {one.routes.production for one in standing if one.routes is not None}
    try:
        weights = [forwarding.weights(world, rule) for rule in rules]
    except (botocore.exceptions.ClientError, forwarding.ForwardsNothing):
        return []  # the deployment itself will say what is wrong with the rule
    shares = {group: share for each in weights for group, share in each.items()}
    return sorted(shares, key=lambda group: -shares[group])
