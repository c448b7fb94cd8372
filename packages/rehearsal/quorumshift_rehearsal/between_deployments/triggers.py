"""Causes a scenario's event, through the APIs that operators and AWS use."""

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
from quorumshift.usecases.repairs.reconcile import NodeReplacer
from quorumshift_rehearsal.between_deployments.scenarios import Scenario, Trigger
from quorumshift_rehearsal.between_deployments.service_state import ServiceState, Task
from quorumshift_rehearsal.function_outage import lambda_outage
from quorumshift_rehearsal.recovering import recover
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.scaling import set_desired_count
from quorumshift_rehearsal.waiting import wait_for

PAUSE_SECONDS = 600.0
"""Simulated seconds between two changes of the desired count. Some voters have changed by then."""
NOTICE_SECONDS = 600.0
"""Simulated seconds between a retirement notice and the task's retirement. AWS allows days."""
WEEK_SECONDS = 7 * 86_400
"""AWS's usual notice period for a task retirement."""
SHORT_NOTICE_SECONDS = 6 * 3600
"""The notice with one service per node. Given more, the guard would wait for hours between
restarts, and a rehearsal can't speed up the guard's clock."""
LEADER_TIMEOUT_SECONDS = 10.0


class Triggers:
    """Causes a scenario's event, and records its time and the affected tasks.

    ``at``: when the event's latest step began, in epoch seconds. The results are timed from then.
    ``ending``: the addresses of the tasks that the event is expected to stop.
    ``snapshot_gap``: when the restored snapshot began and when its restore began, if there was one.
    """

    def __init__(self, service: RunningService, read_state: Callable[[], ServiceState]) -> None:
        self.at = 0.0
        self.ending: frozenset[str] = frozenset()
        self.snapshot_gap: tuple[float, ...] = ()
        self._world = service.world
        self._configuration = service.configuration
        self._aws = service.aws
        self._ecs = service.ecs
        self._read_state = read_state

    def observe(self) -> ServiceState:
        """Return the service's current state, including which tasks are expected to stop."""
        return dataclasses.replace(self._read_state(), ending=self.ending)

    def fire(self, scenario: Scenario, *, guarded: bool = True) -> None:
        """Perform every step of the scenario's event. Raises ``NotSeen`` if a step times out.

        Without a guard, nothing would react to a notice that all tasks are retiring, so they retire
        immediately.
        """
        match scenario.trigger:
            case Trigger.RETIRE_ALL:
                is_per_node = len(self._configuration.ecs_services) > 1
                notice = SHORT_NOTICE_SECONDS if is_per_node else WEEK_SECONDS
                for arn in self._expect_to_stop(list(self.observe().tasks)):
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
                with lambda_outage(self._world, self._aws.lambdas, minutes, self._announce_step):
                    self._scale(scenario)
            case Trigger.INTERRUPT_FOLLOWER:
                self._interrupt(self._voters_leader_first()[1:2])
            case Trigger.INTERRUPT_LEADER:
                self._interrupt(self._voters_leader_first()[:1])
            case Trigger.INTERRUPT_BOTH:
                self._interrupt(self._voters_leader_first()[:2])
            case Trigger.RETIRE:
                self._retire(self._voters_leader_first()[:1])
            case Trigger.REPLACE:
                self._replace(self._voters_leader_first()[0])
            case Trigger.LOSE_ZONE:
                self._lose_zone()
            case Trigger.REBALANCE:
                self._lose_and_restore_zone(scenario)
            case Trigger.LOSE_QUORUM:
                self._lose_quorum()
            case Trigger.LOSE_ALL:
                self._lose_all()

    def _scale(self, scenario: Scenario) -> None:
        """Set each of the scenario's desired counts in turn, with a pause between them."""
        for index, count in enumerate(scenario.wanted):
            if index:
                self._world.sleep(PAUSE_SECONDS)
            self.at = time.time()
            set_desired_count(self._world, self._configuration.names, count)

    def _interrupt(self, tasks: list[Task]) -> None:
        """Simulate a Spot interruption of each task."""
        arns = self._expect_to_stop(tasks)
        for arn in arns:
            self._ecs.interrupt(arn)

    def _retire(self, tasks: list[Task]) -> None:
        """Send the tasks a retirement notice, and wait until the notice period is over."""
        for arn in self._expect_to_stop(tasks):
            self._ecs.retire(arn, NOTICE_SECONDS)
        self._world.sleep(NOTICE_SECONDS)

    def _drain(self) -> None:
        """Add a replacement for each EC2 instance and drain the old ones, like an Auto Scaling
        instance refresh with managed draining."""
        cluster = self._configuration.names.cluster
        ec2 = self._world.client("ec2")
        arns = self._expect_to_stop(list(self.observe().tasks))
        old_instances = {
            task.instance for task in self._ecs.tasks() if task.arn in arns and task.instance
        }
        for instance in sorted(old_instances, key=lambda instance: instance.place.zone):
            (description,) = ec2.describe_instances(InstanceIds=[instance.id])["Reservations"][0][
                "Instances"
            ]
            groups = (group["GroupId"] for group in description["SecurityGroups"])
            self._ecs.add_instance(cluster, instance.place.subnet, *groups)
        self._announce_step(f"draining {len(old_instances)} EC2 instances")
        self._world.client("ecs").update_container_instances_state(
            cluster=cluster,
            containerInstances=[instance.arn for instance in old_instances],
            status="DRAINING",
        )

    def _replace(self, task: Task) -> None:
        """Start replacing a node, like ``quorumshift replace NODE --no-wait``. The periodic
        reconciler finishes the replacement."""
        (arn,) = self._expect_to_stop([task])
        names, client = self._configuration.names, self._world.client
        scaling = client("application-autoscaling")
        replacer = NodeReplacer(
            EcsServiceSize(client("ecs"), names.cluster, names.service),
            ServiceScaling(scaling, names.cluster, names.service),
        )
        self._announce_step(f"an operator replaces {task.address}")
        replacer.begin(Replacement(arn_suffix(arn), len(self.observe().tasks), self.at))

    def _expect_to_stop(self, tasks: list[Task]) -> list[str]:
        """Record the time and that these tasks must stop, and return their ARNs."""
        arns = [self._ecs.task_at(task.address) for task in tasks]
        self.ending = frozenset(task.address for task in tasks)
        self.at = time.time()
        return arns

    def _lose_zone(self) -> str:
        """Make the leader's Availability Zone fail, and return its name."""
        zone = self._voters_leader_first()[0].zone
        self._expect_to_stop([task for task in self.observe().tasks if task.zone == zone])
        self._ecs.lose_zone(zone)
        return zone

    def _lose_and_restore_zone(self, scenario: Scenario) -> None:
        """Make the leader's zone fail, and restore it once its tasks have been replaced in other
        zones. That leaves the tasks unevenly spread."""
        zone = self._lose_zone()
        seconds = self._world.real(scenario.minutes * 60)
        settled = dataclasses.replace(scenario.end, spread=False)

        def explain_wait() -> str:
            return settled.explain_mismatch(self.observe())

        description = f"the voters in {zone} to be replaced in other zones"
        wait_for(self._world, lambda: not explain_wait(), description, seconds, explain_wait)
        self.at = time.time()
        self._ecs.restore_zone(zone)

    def _lose_quorum(self) -> None:
        """Make the leader's zone fail and crash a follower, then run ``recover``."""
        _, follower, *_ = self._voters_leader_first()
        task = self._ecs.task_at(follower.address)
        self._lose_zone()
        self._ecs.kill(task)
        recover(
            self._world, self._configuration.names, RecoveryDecision.RESTART, self._announce_step
        )

    def _lose_all(self) -> None:
        """Save a snapshot, kill every task, and restore the snapshot.

        Normally a deployment saves the snapshot. There is none here, so the Lambda function is
        invoked directly.
        """
        names = self._configuration.names
        began = datetime.now(UTC)
        execution = json.dumps({"execution": {"name": "rehearsal", "startTime": began.isoformat()}})
        snapshot = invoke_function(self._world.client("lambda"), names, SAVE_SNAPSHOT, execution)
        self._announce_step(
            f"saved a snapshot ({snapshot['bytes']:,} bytes); now killing every task"
        )
        for task in self._expect_to_stop(list(self.observe().tasks)):
            self._ecs.kill(task)
        # The restored cluster acknowledges writes before the recovery returns, and must keep them.
        confirmed_at = recover(self._world, names, RecoveryDecision.RESTORE, self._announce_step)
        self.snapshot_gap = (began.timestamp(), confirmed_at)

    def _voters_leader_first(self) -> list[Task]:
        """Return the voters' tasks, starting with the leader's. Raises ``NotSeen`` if no leader
        is elected."""
        wait_for(
            self._world,
            lambda: self.observe().leader is not None,
            "a leader",
            LEADER_TIMEOUT_SECONDS,
        )
        state = self.observe()
        voters = [task for task in state.tasks if task.address in state.voters]
        return sorted(voters, key=lambda task: (task.address != state.leader, task.address))

    def _announce_step(self, text: str) -> None:
        """Log a step of the event, and time the results from now."""
        self.at = time.time()
        self._world.events.say("fault", text)
