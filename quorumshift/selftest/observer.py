"""Polls ECS for the sandbox's services and tasks, and shows each change of a task."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from email.utils import parsedate_to_datetime
from typing import Any

from quorumshift.adapters.aws.client import chunks, paginate
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.ports.system import Clock
from quorumshift.selftest.causes import NO_CAPACITY
from quorumshift.selftest.names import RunNames
from quorumshift.selftest.observation import Observation, Service, Task, Version
from quorumshift.selftest.program import VARIABLE

PAUSE_SECONDS = 5.0
REST_SECONDS = 600.0
"""How long ECS may take to start a task and to complete its deployment."""
_MOST_FAILED_STARTS = 3
_MOST_DESCRIBED = 100
_UNREACHABLE_SECONDS = 120.0
_REMINDER_SECONDS = 60.0


def answered_at(response: Mapping[str, Any], clock: Clock) -> float:
    """Return when AWS answered, by its own clock if it says so. Ours may be minutes off."""
    date = response["ResponseMetadata"]["HTTPHeaders"].get("date")
    return parsedate_to_datetime(date).timestamp() if date else clock.now()


def describe_tasks(ecs: Any, cluster: str, also: set[str]) -> list[dict[str, Any]]:
    """Describe all tasks that ECS lists in a cluster, and ``also`` these."""
    arns = set(also)
    for status in ("RUNNING", "STOPPED"):
        arns.update(paginate(ecs.list_tasks, "taskArns", cluster=cluster, desiredStatus=status))
    return [
        task
        for some in chunks(sorted(arns), _MOST_DESCRIBED)
        for task in ecs.describe_tasks(cluster=cluster, tasks=some)["tasks"]
    ]


class Observer:
    """``ends_at``: when the sandbox's time is over, after which nothing may be judged.
    ``tasks``: by ARN; ECS itself may forget a stopped one after an hour."""

    def __init__(
        self, ecs: Any, names: RunNames, ends_at: float, clock: Clock, tell: Callable[[str], None]
    ) -> None:
        self._ecs = ecs
        self._names = names
        self._ends_at = ends_at
        self._clock = clock
        self._tell = tell
        self._versions: dict[str, Version] = {}
        self.tasks: dict[str, Task] = {}

    def observe(self) -> Observation:
        """Read the services and tasks, through a short outage. Raises ``ObservationFailed``."""
        deadline = self._clock.now() + _UNREACHABLE_SECONDS
        while self._clock.now() < self._ends_at:
            try:
                return self._read()
            except Transient:
                if self._clock.now() > deadline:
                    raise
            self._clock.sleep(PAUSE_SECONDS)
        raise ObservationFailed(
            "the test reached its time limit; run it again, and keep this machine awake"
        )

    def until(self, is_over: Callable[[Observation], bool], seconds: float) -> Observation:
        """Return the first observation that ``is_over``, or the last one after ``seconds``."""
        reminded = self._clock.now()
        deadline = reminded + seconds
        while not is_over(observation := self.observe()) and self._clock.now() < deadline:
            if self._clock.now() > reminded + _REMINDER_SECONDS:
                reminded = self._clock.now()
                self._tell(f"still waiting ({deadline - reminded:.0f} s until timeout)")
            self._clock.sleep(PAUSE_SECONDS)
        return observation

    def until_rest(self, also: Callable[[Observation], bool] = lambda _: True) -> Observation:
        """Wait until each service rests on the first version. Raises ``ObservationFailed``."""
        earlier = {task.arn for task in self.tasks.values() if task.started or task.stopping}

        def rests(observation: Observation) -> bool:
            return observation.rests_on(Version.FIRST) and also(observation)

        def failed(observation: Observation) -> list[Task]:
            return [task for task in observation.tasks if task.stopping and task.arn not in earlier]

        most = _MOST_FAILED_STARTS * len(self._names.services)
        last = self.until(lambda now: rests(now) or len(failed(now)) >= most, REST_SECONDS)
        if rests(last):
            return last
        reasons = [task.stop_reason for task in failed(last)]
        reasons += [service.last_event for service in last.services if not service.completed]
        raise ObservationFailed(
            "the test's tasks didn't start or didn't stay running. ECS reports: "
            + next(filter(None, reasons), "no reason")
        )

    def _read(self) -> Observation:
        cluster, names = self._names.root, self._names.services
        response = self._ecs.describe_services(cluster=cluster, services=list(names))
        if len(response["services"]) < len(names):
            raise Transient(f"ECS didn't return all services of the cluster {cluster}; try again")
        unfinished = {task.arn for task in self.tasks.values() if task.exited is None}
        for described in describe_tasks(self._ecs, cluster, unfinished):
            self._remember(self._task(described))
        services = tuple(map(self._service, response["services"]))
        return Observation(answered_at(response, self._clock), services, tuple(self.tasks.values()))

    def _remember(self, task: Task) -> None:
        known = self.tasks.get(task.arn, Task(task.arn, task.service, task.version))
        if (known.started and not task.started) or (known.stopping and not task.stopping):
            return  # a stale read
        self.tasks[task.arn] = task
        if self._names.engine:
            return  # the probes report their own progress
        node = f"node {self._names.services.index(task.service) + 1}"
        if task.started and not known.started:
            self._tell(f"{node}: task started ({task.version} version)")
        if task.stopping and not known.stopping:
            self._tell(f"{node}: task stopping ({task.version} version)")

    def _task(self, described: Mapping[str, Any]) -> Task:
        def earliest(*keys: str) -> float | None:
            times: list[float] = [described[key].timestamp() for key in keys if key in described]
            return min(times, default=None)

        return Task(
            arn=described["taskArn"],
            # Each service has a family of the same name.
            service=arn_suffix(described["taskDefinitionArn"]).partition(":")[0],
            version=self._version(described["taskDefinitionArn"]),
            started=earliest("startedAt"),
            stopping=earliest("stoppingAt", "executionStoppedAt", "stoppedAt"),
            exited=earliest("executionStoppedAt", "stoppedAt"),
            stop_code=described.get("stopCode", ""),
            stop_reason=described.get("stoppedReason", ""),
            created=earliest("createdAt"),
            health={
                container["name"]: container.get("healthStatus", "UNKNOWN")
                for container in described.get("containers", ())
                if container.get("lastStatus") == "RUNNING"
            },
        )

    def _service(self, described: Mapping[str, Any]) -> Service:
        deployments, events = described.get("deployments", ()), described.get("events", ())
        # A deleted service has no deployment.
        primary = {each["status"]: each for each in deployments}.get("PRIMARY", described)
        unplaced = [event for event in events if NO_CAPACITY.search(event["message"])]
        return Service(
            name=described["serviceName"],
            revision=primary["taskDefinition"],
            version=self._version(primary["taskDefinition"]),
            deployed=primary["createdAt"].timestamp(),
            completed=len(deployments) == 1 and primary.get("rolloutState") == "COMPLETED",
            waits_for_lock=any(
                "under protection" in event["message"]
                for event in events
                if event["createdAt"] >= primary["createdAt"]
            ),
            last_event=events[0]["message"] if events else "",
            lacked_capacity=max((event["createdAt"].timestamp() for event in unplaced), default=0),
        )

    def _version(self, revision: str) -> Version:
        if self._names.engine:
            return Version.FIRST  # the probes redeploy the same revision
        if revision not in self._versions:
            response = self._ecs.describe_task_definition(taskDefinition=revision)
            variables = response["taskDefinition"]["containerDefinitions"][0]["environment"]
            values = {variable["name"]: variable["value"] for variable in variables}
            self._versions[revision] = Version(values[VARIABLE])
        return self._versions[revision]
