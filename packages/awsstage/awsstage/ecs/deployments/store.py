"""Stores all service deployments and service revisions, and runs each deployment in a thread."""

import threading
from collections.abc import Mapping, Sequence
from typing import Any

import botocore.exceptions
from moto.ecs.exceptions import ECSException

from awsstage.core.world import World
from awsstage.ecs.deployment_configuration import invalid_parameter_error, parse_configuration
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
from awsstage.ecs.deployments.revisions import Revision, get_revision_settings
from awsstage.ecs.deployments.rolling import RollingLifecycle
from awsstage.ecs.services import Service
from awsstage.ecs.uncertain import SurvivorPolicy, Uncertain
from awsstage.elb import forwarding


class Deployments:
    """The deployments of the ECS controller. CodeDeploy's are simulated separately.

    ``uncertain``: the settings for behaviour that AWS doesn't document.
    """

    def __init__(self, world: World) -> None:
        self.uncertain = Uncertain()
        self._world = world
        self._deployments: dict[str, ServiceDeployment] = {}
        self._revisions: dict[str, Revision] = {}
        self._threads: dict[str, threading.Thread] = {}
        self._lock = threading.RLock()

    def join(self) -> None:
        """Wait for the deployments' threads when the simulator shuts down."""
        for thread in self._threads.values():
            thread.join(5)

    def begin(self, service: Service, source: Revision | None) -> ServiceDeployment:
        """Start a deployment from ``source`` to the settings that are now in the service's record.
        The service's unfinished deployments are stopped first."""
        raw_configuration = dict(service.record.kept["deploymentConfiguration"])
        configuration = parse_configuration(raw_configuration)
        watch = AlarmWatch(self._world, configuration.alarms)
        with service.lock, self._lock:
            superseded = [earlier for earlier in self.of(service) if earlier.active]
            deployment = service.deployment = ServiceDeployment(
                self._create_revision(service),
                source,
                configuration,
                raw_configuration,
                watch,
                self.uncertain,
            )
            if configuration.rolls:
                revisions = [
                    self._revisions.get(task_set.revision_arn) for task_set in service.task_sets
                ]
                source_and_target = (source, deployment.target)
                deployment.others = [
                    revision
                    for revision in revisions
                    if revision and revision not in source_and_target
                ]
            self._deployments[deployment.arn] = deployment
            for earlier in superseded:
                with earlier.changed:
                    if earlier.active:
                        earlier.set_status(STOP_REQUESTED)
                        earlier.overrule(
                            Stopped("Service deployment stopped by a newer deployment.")
                        )
            thread = threading.Thread(
                target=self._run_deployment,
                args=(deployment, [self._threads[earlier.arn] for earlier in superseded]),
                name=f"deployment-{deployment.id}",
                daemon=True,
            )
            self._threads[deployment.arn] = thread
            thread.start()
        return deployment

    def current(self, service: Service) -> Revision | None:
        """Return the revision of the service's primary task set, or ``None`` if there's no such
        task set. A task set that has no revision yet, such as CodeDeploy's, gets a completed one.
        """
        with self._lock:
            for task_set in service.task_sets:
                if task_set.status == "PRIMARY":
                    revision = Revision(
                        service, task_set, get_revision_settings(service.record), completed=True
                    )
                    return self._revisions.setdefault(task_set.revision_arn, revision)
        return None

    def of(self, service: Service) -> list[ServiceDeployment]:
        """Return the service's deployments, newest first."""
        with self._lock:
            oldest_first = [
                deployment
                for deployment in self._deployments.values()
                if deployment.target.service is service
            ]
            return oldest_first[::-1]

    def get(self, arn: str) -> ServiceDeployment | None:
        """Return the service deployment with this ARN, if any."""
        return self._deployments.get(arn)

    def revision(self, arn: str) -> Revision | None:
        """Return the service revision with this ARN, if any."""
        return self._revisions.get(arn)

    def stop(self, deployment: ServiceDeployment, stop_type: str) -> None:
        """Handle StopServiceDeployment. ``stop_type`` is ROLLBACK or ABORT."""
        if stop_type == "ABORT" and not self.uncertain.takes_abort:
            raise invalid_parameter_error("Invalid stopType. Valid values are: ROLLBACK")
        with deployment.changed:
            already_stopping = deployment.active and deployment.status not in (PENDING, IN_PROGRESS)
            if already_stopping:
                return  # the stop or rollback that's under way continues
            too_late = deployment.stage == CLEAN_UP and not self.uncertain.stops_in_clean_up
            if too_late or not deployment.active:
                raise ECSException(
                    "ConflictException",
                    f"The service deployment is {deployment.status}, and its stage is"
                    f" {deployment.stage}: it can no longer be stopped.",
                )
            if stop_type == "ABORT":
                deployment.set_status(STOP_REQUESTED)
                deployment.overrule(Stopped("Service deployment stopped by user request."))
            else:
                deployment.set_status(ROLLBACK_REQUESTED)
                deployment.interrupt(Failed("Service deployment rolled back by user."))

    def proceed(self, deployment: ServiceDeployment, hook_id: str, action: str) -> None:
        """Handle ContinueServiceDeployment for a pause hook. ``action`` is CONTINUE or ROLLBACK."""
        with deployment.changed:
            paused = [
                hook_run
                for hook_run in deployment.hooks
                if hook_run.id == hook_id and hook_run.is_open
            ]
            if not paused or paused[0].status != AWAITING_ACTION:
                raise invalid_parameter_error(
                    f"The service deployment does not wait for the hook {hook_id}."
                )
            if action == "CONTINUE":
                paused[0].settle(SUCCEEDED)
            else:
                paused[0].settle(FAILED, f"Pause hook {hook_id} was rolled back by user request.")

    def forget(self, service: Service) -> None:
        """Remove a deleted service's deployments, and interrupt any that are running."""
        with self._lock:
            deployments = self.of(service)
            for deployment in deployments:
                del self._deployments[deployment.arn]
        for deployment in deployments:
            deployment.overrule(Deleted())

    def _create_revision(self, service: Service) -> Revision:
        """Create a primary revision from the service's record. It doesn't launch any tasks yet."""
        record = service.record
        task_set = service.add_task_set(
            record.task_definition,
            balancers=_choose_rolling_balancers(service) if service.rolls else [],
            network=record.network_configuration,
            launch=service.launch(),
            scale=0.0,
        )
        if service.rolls:
            task_set.launches = False
            task_set.rollout = ("IN_PROGRESS", "")
            service.roll_to(task_set)
        else:
            service.make_primary(task_set.id)
        revision = Revision(service, task_set, get_revision_settings(record))
        with self._lock:
            self._revisions[revision.arn] = revision
        return revision

    def _find_last_completed(self, service: Service) -> Revision | None:
        with self._lock:
            newest_first = reversed(self._revisions.values())
            return next(
                (
                    revision
                    for revision in newest_first
                    if revision.service is service and revision.completed
                ),
                None,
            )

    def _run_deployment(
        self, deployment: ServiceDeployment, superseded_threads: Sequence[threading.Thread]
    ) -> None:
        """Wait for the superseded deployments to end, then run this deployment to its end."""
        for thread in superseded_threads:
            thread.join()
        service = deployment.target.service
        if deployment.configuration.rolls:
            completed = self._find_last_completed(service)
            RollingLifecycle(self._world, deployment, completed, self._create_revision).run()
            return
        live_revisions = self._collect_live_revisions(deployment)
        policy = self.uncertain.survivor
        deployment.source = choose_survivor(self._world, live_revisions, self.of(service), policy)
        deployment.others = [
            revision for revision in live_revisions if revision is not deployment.source
        ]
        Lifecycle(self._world, deployment).run()

    def _collect_live_revisions(self, deployment: ServiceDeployment) -> list[Revision]:
        """Return the service's older revisions that have tasks or are scaled up to get some. Drain
        the empty ones."""
        live_revisions = []
        for task_set in list(deployment.target.service.task_sets):
            revision = self._revisions.get(task_set.revision_arn)
            if revision is deployment.target:
                break  # any later task set belongs to a newer deployment, and starts out empty
            if revision is None or task_set.status == "DRAINING":
                continue
            if task_set.scale or task_set.present():
                live_revisions.append(revision)
            else:
                task_set.drain()
        return live_revisions


def _choose_rolling_balancers(service: Service) -> list[Mapping[str, Any]]:
    """Return the ``loadBalancers`` for a rolling deployment's tasks. If a blue/green deployment has
    left the traffic on the alternate target group, the new tasks join that group."""
    primary = [task_set for task_set in service.task_sets if task_set.status == "PRIMARY"]
    serving_groups = {
        entry["targetGroupArn"] for task_set in primary for entry in task_set.balancers
    }
    balancers = []
    for balancer in service.record.load_balancers:
        alternate = (balancer.get("advancedConfiguration") or {}).get("alternateTargetGroupArn")
        balancers.append(
            balancer | ({"targetGroupArn": alternate} if alternate in serving_groups else {})
        )
    return balancers


# Which revision stays when a deployment begins during another one.


def choose_survivor(
    world: World,
    live_revisions: Sequence[Revision],
    deployments: Sequence[ServiceDeployment],
    policy: SurvivorPolicy,
) -> Revision | None:
    """Choose the revision that a new blue/green deployment keeps as its source.

    ``policy`` prefers either the most recently completed revision or the one with the most
    production traffic. The fallback is the first of ``live_revisions``, the revisions that have
    tasks. ``deployments`` are the service's, newest first.
    """
    if policy == "completed":
        preferred = [
            revision
            for revision in map(_get_resulting_revision, deployments)
            if revision in live_revisions
        ]
    else:
        groups = _rank_target_groups(world, live_revisions)
        preferred = [
            revision
            for group in groups
            for revision in live_revisions[::-1]
            if revision.group == group
        ]
    return next(iter([*preferred, *live_revisions]), None)


def _get_resulting_revision(deployment: ServiceDeployment) -> Revision | None:
    """Return the revision that a successful deployment or rollback left in place, else ``None``."""
    revision_by_status = {SUCCESSFUL: deployment.target, ROLLBACK_SUCCESSFUL: deployment.source}
    return revision_by_status.get(deployment.status)


def _rank_target_groups(world: World, live_revisions: Sequence[Revision]) -> list[str]:
    """Return the target groups' ARNs, starting with the one that has the most production
    traffic."""
    rules = {
        revision.routes.production for revision in live_revisions if revision.routes is not None
    }
    try:
        weights = [forwarding.read_weights(world, rule) for rule in rules]
    except botocore.exceptions.ClientError, forwarding.ForwardsNothing:
        return []  # the deployment itself will report the invalid rule
    shares = {group: share for rule_weights in weights for group, share in rule_weights.items()}
    return sorted(shares, key=lambda group: -shares[group])
