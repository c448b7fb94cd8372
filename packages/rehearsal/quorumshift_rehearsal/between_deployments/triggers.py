"""Lets a scenario happen, through the APIs that operators and AWS use."""

from __future__ import annotations

import dataclasses
import json
import time
from collections.abc import Callable
from datetime import UTC, datetime

from quorumshift.adapters.aws.ecs.scaling import ServiceScaling
from quorumshift.adapters.aws.ecs.service import EcsServiceSize
from quorumshift.adapters.aws.functions import invoke_function
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import Replacement
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from quorumshift.states import SAVE_SNAPSHOT
from quorumshift.usecases.reconciling import NodeReplacer
from quorumshift_rehearsal.between_deployments.picture import Picture, Task
from quorumshift_rehearsal.between_deployments.scenarios import Scenario, Trigger
from quorumshift_rehearsal.function_outage import without_functions
from quorumshift_rehearsal.recovering import recover
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.scaling import scale
from quorumshift_rehearsal.waiting import wait_for

PAUSE_SECONDS = 600.0
"""AWS's seconds between two changes of the desired count: some of the votes have moved by then."""
NOTICE_SECONDS = 600.0
"""AWS's seconds from the notice of a retirement to the end of the task: AWS takes days."""
WEEK_SECONDS = 7 * 86_400
"""The usual notice."""
SHORT_NOTICE_SECONDS = 6 * 3600
"""The notice with one service per node. Given more, the guard would wait for hours between
restarts, and a rehearsal can't speed up the guard's clock."""
LEADER_SECONDS = 10.0


class Triggers:
    """What happens, and when.

    ``seen``: reports how the service stands.
    ``at``: when the last of it began, as epoch seconds.
    ``ending``: addresses of the tasks that AWS ends.
    """

    def __init__(self, now: RunningService, seen: Callable[[], Picture]) -> None:
        self.at = 0.0
        self.ending: frozenset[str] = frozenset()
        self._world = now.world
        self._configuration = now.configuration
        self._aws = now.aws
        self._ecs = now.ecs
        self._seen = seen

    def observe(self) -> Picture:
        """How the service stands now, and who was to end."""
        return dataclasses.replace(self._seen(), ending=self.ending)

    def happen(self, scenario: Scenario, *, guarded: bool = True) -> None:
        """Return when all of it has happened. Raises ``NotSeen``. Without a guard nobody uses the
        week before a retirement, so it is left out."""
        match scenario.trigger:
            case Trigger.RETIRE_ALL:
                is_per_node = len(self._configuration.ecs_services) > 1
                notice = SHORT_NOTICE_SECONDS if is_per_node else WEEK_SECONDS
                for arn in self._end(list(self.observe().tasks)):
                    self._ecs.retire(arn, notice if guarded else 0)
            case Trigger.DRAIN:
                self._drain()
            case Trigger.SCALE:
                self._scale(scenario)
            case Trigger.SCALE_UNHEARD:
                self._aws.events.drop()
                self._scale(scenario)
            case Trigger.SCALE_UNGUARDED:
                minutes = self._configuration.raft.lock_minutes
                with without_functions(self._world, self._aws.lambdas, minutes, self._say):
                    self._scale(scenario)
            case Trigger.INTERRUPT_FOLLOWER:
                self._interrupt(self._leader_first()[1:2])
            case Trigger.INTERRUPT_LEADER:
                self._interrupt(self._leader_first()[:1])
            case Trigger.INTERRUPT_BOTH:
                self._interrupt(self._leader_first()[:2])
            case Trigger.RETIRE:
                self._retire(self._leader_first()[:1])
            case Trigger.REPLACE:
                self._replace(self._leader_first()[0])
            case Trigger.LOSE_ZONE:
                self._lose_zone()
            case Trigger.REBALANCE:
                self._lose_and_restore(scenario)
            case Trigger.LOSE_QUORUM:
                self._lose_quorum()
            case Trigger.LOSE_ALL:
                self._lose_all()

    def _scale(self, scenario: Scenario) -> None:
        for number, count in enumerate(scenario.wanted):
            if number:
                self._world.sleep(PAUSE_SECONDS)
            self.at = time.time()
            scale(self._world, self._configuration.names, count)

    def _interrupt(self, tasks: list[Task]) -> None:
        arns = self._end(tasks)
        for arn in arns:
            self._ecs.interrupt(arn)

    def _retire(self, tasks: list[Task]) -> None:
        for arn in self._end(tasks):
            self._ecs.retire(arn, NOTICE_SECONDS)
        self._world.sleep(NOTICE_SECONDS)

    def _drain(self) -> None:
        """As an instance refresh of Auto Scaling does with managed draining."""
        cluster, ec2 = self._configuration.names.cluster, self._world.client("ec2")
        arns = self._end(list(self.observe().tasks))
        old = {task.instance for task in self._ecs.tasks() if task.arn in arns and task.instance}
        for one in sorted(old, key=lambda one: one.place.zone):
            (found,) = ec2.describe_instances(InstanceIds=[one.id])["Reservations"][0]["Instances"]
            groups = (group["GroupId"] for group in found["SecurityGroups"])
            self._ecs.add_instance(cluster, one.place.subnet, *groups)
        self._say(f"draining {len(old)} EC2 instances")
        self._world.client("ecs").update_container_instances_state(
            cluster=cluster, containerInstances=[one.arn for one in old], status="DRAINING"
        )

    def _replace(self, task: Task) -> None:
        """As ``quorumshift replace NODE --no-wait`` does: the periodic reconciler brings it to its
        end."""
        (arn,) = self._end([task])
        names, client = self._configuration.names, self._world.client
        scaling = client("application-autoscaling")
        replacing = NodeReplacer(
            EcsServiceSize(client("ecs"), names.cluster, names.service),
            ServiceScaling(scaling, names.cluster, names.service),
        )
        self._say(f"an operator replaces {task.address}")
        replacing.begin(Replacement(arn_suffix(arn), len(self.observe().tasks), self.at))

    def _end(self, tasks: list[Task]) -> list[str]:
        """The ARNs of tasks that AWS ends from now on."""
        arns = [self._ecs.task_at(task.address) for task in tasks]
        self.ending = frozenset(task.address for task in tasks)
        self.at = time.time()
        return arns

    def _lose_zone(self) -> str:
        """The leader's; its name."""
        zone = self._leader_first()[0].zone
        self._end([task for task in self.observe().tasks if task.zone == zone])
        self._ecs.lose_zone(zone)
        return zone

    def _lose_and_restore(self, scenario: Scenario) -> None:
        """ECS then finds two tasks in one zone, and none in another."""
        zone, seconds = self._lose_zone(), self._world.real(scenario.minutes * 60)
        settled = dataclasses.replace(scenario.end, spread=False)

        def left() -> str:
            return settled.lacks(self.observe())

        what = f"the voters in {zone} to be replaced in other zones"
        wait_for(self._world, lambda: not left(), what, seconds, left)
        self.at = time.time()
        self._ecs.restore_zone(zone)

    def _lose_quorum(self) -> None:
        """The leader's zone is lost, and a follower crashes."""
        _, crashed, *_ = self._leader_first()
        task = self._ecs.task_at(crashed.address)
        self._lose_zone()
        self._ecs.kill(task)
        recover(self._world, self._configuration.names, RecoveryDecision.RESTART, self._say)

    def _lose_all(self) -> None:
        """Before each deployment a snapshot is saved. Here nothing is deployed, so the function is
        called alone."""
        names, now = self._configuration.names, datetime.now(UTC).isoformat()
        execution = json.dumps({"execution": {"name": "rehearsal", "startTime": now}})
        saved = invoke_function(self._world.client("lambda"), names, SAVE_SNAPSHOT, execution)
        self._say(f"saved a snapshot ({saved['bytes']:,} bytes); now killing every task")
        for task in self._end(list(self.observe().tasks)):
            self._ecs.kill(task)
        recover(self._world, names, RecoveryDecision.RESTORE, self._say)

    def _leader_first(self) -> list[Task]:
        """The tasks that vote. Raises ``NotSeen`` when nobody leads."""
        wait_for(self._world, lambda: self.observe().leader is not None, "a leader", LEADER_SECONDS)
        seen = self.observe()
        voters = [task for task in seen.tasks if task.address in seen.voters]
        return sorted(voters, key=lambda task: (task.address != seen.leader, task.address))

    def _say(self, text: str) -> None:
        self.at = time.time()
        self._world.events.say("fault", text)
