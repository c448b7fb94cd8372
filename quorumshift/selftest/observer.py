"""Polls ECS for the self-test's services and tasks, and reports when a task starts or stops."""

from collections.abc import Callable, Mapping
from email.utils import parsedate_to_datetime
from typing import Any

from quorumshift.adapters.aws.client import EcsClient
from quorumshift.adapters.aws.ecs.reader import describe_definition, describe_tasks, list_task_arns
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.ports.system import Clock
from quorumshift.selftest.causes import NO_CAPACITY
from quorumshift.selftest.names import RunNames
from quorumshift.selftest.observation import Observation, Service, Task, Version
from quorumshift.selftest.program import VERSION_VARIABLE

PAUSE_SECONDS = 5.0
REST_SECONDS = 600.0
"""How long ECS may take to start a task and to complete its deployment."""
_MAX_FAILED_STARTS_PER_SERVICE = 3
_MAX_OUTAGE_SECONDS = 120.0
_REMINDER_SECONDS = 60.0


def parse_response_time(response: Mapping[str, Any], clock: Clock) -> float:
    """Return the time in an AWS response's Date header. The local clock is only a fallback, because
    it may be minutes off."""
    date = response["ResponseMetadata"]["HTTPHeaders"].get("date")
    return parsedate_to_datetime(date).timestamp() if date else clock.now()


def read_all_tasks(ecs: EcsClient, cluster: str, extra_arns: set[str]) -> list[dict[str, Any]]:
    """Describe the running and stopped tasks that ECS lists in a cluster, plus ``extra_arns``."""
    arns = set(extra_arns)
    for status in ("RUNNING", "STOPPED"):
        arns.update(list_task_arns(ecs, cluster, desiredStatus=status))
    return list(describe_tasks(ecs, cluster, sorted(arns)))


class Observer:
    """Observes the services of one self-test run.

    ``names``: the run's resource names. ``names.engine`` is set only in a blue/green test.
    ``ends_at``: the test's time limit. The services are then scaled to zero, so later observations
    must not be graded.
    ``tasks``: every task seen so far, by ARN. ECS may forget a stopped task after an hour.
    """

    def __init__(
        self,
        ecs: EcsClient,
        names: RunNames,
        ends_at: float,
        clock: Clock,
        report_progress: Callable[[str], None],
    ) -> None:
        self._ecs = ecs
        self._names = names
        self._ends_at = ends_at
        self._clock = clock
        self._report_progress = report_progress
        self._versions: dict[str, Version] = {}
        self.tasks: dict[str, Task] = {}

    def observe(self) -> Observation:
        """Read the services and tasks, retrying during a short outage. Raises ``ObservationFailed``
        once the test has reached its time limit."""
        deadline = self._clock.now() + _MAX_OUTAGE_SECONDS
        while self._clock.now() < self._ends_at:
            try:
                return self._read_observation()
            except Transient:
                if self._clock.now() > deadline:
                    raise
            self._clock.sleep(PAUSE_SECONDS)
        raise ObservationFailed(
            "the test reached its time limit; run it again, and keep this machine awake"
        )

    def poll_until(self, condition: Callable[[Observation], bool], seconds: float) -> Observation:
        """Poll until ``condition`` is true or ``seconds`` have passed, and return the last
        observation."""
        last_reminder_at = self._clock.now()
        deadline = last_reminder_at + seconds
        while not condition(observation := self.observe()) and self._clock.now() < deadline:
            if self._clock.now() > last_reminder_at + _REMINDER_SECONDS:
                last_reminder_at = self._clock.now()
                self._report_progress(
                    f"still waiting ({deadline - last_reminder_at:.0f} s until timeout)"
                )
            self._clock.sleep(PAUSE_SECONDS)
        return observation

    def wait_until_steady(
        self, extra_condition: Callable[[Observation], bool] = lambda _: True
    ) -> Observation:
        """Wait until every service is steady on the initial version, and ``extra_condition`` is
        true.

        Raises ``ObservationFailed`` on timeout, or sooner if new tasks keep stopping.
        """
        earlier_arns = {task.arn for task in self.tasks.values() if task.started or task.stopping}

        def is_steady(observation: Observation) -> bool:
            return observation.is_steady_on(Version.FIRST) and extra_condition(observation)

        def list_failed_tasks(observation: Observation) -> list[Task]:
            return [
                task for task in observation.tasks if task.stopping and task.arn not in earlier_arns
            ]

        max_failures = _MAX_FAILED_STARTS_PER_SERVICE * len(self._names.services)
        final_observation = self.poll_until(
            lambda latest: is_steady(latest) or len(list_failed_tasks(latest)) >= max_failures,
            REST_SECONDS,
        )
        if is_steady(final_observation):
            return final_observation
        reasons = [task.stop_reason for task in list_failed_tasks(final_observation)]
        reasons += [
            service.last_event for service in final_observation.services if not service.completed
        ]
        raise ObservationFailed(
            "the test's tasks didn't start or didn't stay running. ECS reports: "
            + next(filter(None, reasons), "no reason")
        )

    def _read_observation(self) -> Observation:
        """Read the services and tasks once, and update ``tasks``. A known task is described until
        it exits, even if ECS doesn't list it."""
        cluster = self._names.root
        names = self._names.services
        response = self._ecs.describe_services(cluster=cluster, services=list(names))
        if len(response["services"]) < len(names):
            raise Transient(f"ECS didn't return all services of the cluster {cluster}; try again")
        unfinished_arns = {task.arn for task in self.tasks.values() if task.exited is None}
        for details in read_all_tasks(self._ecs, cluster, unfinished_arns):
            self._record_task(self._parse_task(details))
        services = tuple(map(self._parse_service, response["services"]))
        return Observation(
            parse_response_time(response, self._clock), services, tuple(self.tasks.values())
        )

    def _record_task(self, task: Task) -> None:
        """Store a task's latest state, and tell the user if it has started or begun to stop."""
        previous = self.tasks.get(task.arn, Task(task.arn, task.service, task.version))
        if (previous.started and not task.started) or (previous.stopping and not task.stopping):
            return  # a stale read
        self.tasks[task.arn] = task
        if self._names.engine:
            return  # the probes report their own progress
        node = f"node {self._names.services.index(task.service) + 1}"
        if task.started and not previous.started:
            self._report_progress(f"{node}: task started ({task.version} version)")
        if task.stopping and not previous.stopping:
            self._report_progress(f"{node}: task stopping ({task.version} version)")

    def _parse_task(self, details: Mapping[str, Any]) -> Task:
        """Build a ``Task`` from an entry in a DescribeTasks response."""

        def earliest(*keys: str) -> float | None:
            times: list[float] = [details[key].timestamp() for key in keys if key in details]
            return min(times, default=None)

        return Task(
            arn=details["taskArn"],
            # Each service has a family of the same name.
            service=arn_suffix(details["taskDefinitionArn"]).partition(":")[0],
            version=self._fetch_version(details["taskDefinitionArn"]),
            started=earliest("startedAt"),
            stopping=earliest("stoppingAt", "executionStoppedAt", "stoppedAt"),
            exited=earliest("executionStoppedAt", "stoppedAt"),
            stop_code=details.get("stopCode", ""),
            stop_reason=details.get("stoppedReason", ""),
            created=earliest("createdAt"),
            health={
                container["name"]: container.get("healthStatus", "UNKNOWN")
                for container in details.get("containers", ())
                if container.get("lastStatus") == "RUNNING"
            },
        )

    def _parse_service(self, details: Mapping[str, Any]) -> Service:
        """Build a ``Service`` from an entry in a DescribeServices response."""
        deployments, events = details.get("deployments", ()), details.get("events", ())
        # A deleted service has no deployment, so fall back to the service's own fields.
        primary = {deployment["status"]: deployment for deployment in deployments}.get(
            "PRIMARY", details
        )
        capacity_events = [event for event in events if NO_CAPACITY.search(event["message"])]
        return Service(
            name=details["serviceName"],
            revision=primary["taskDefinition"],
            version=self._fetch_version(primary["taskDefinition"]),
            deployed_at=primary["createdAt"].timestamp(),
            completed=len(deployments) == 1 and primary.get("rolloutState") == "COMPLETED",
            waits_for_lock=any(
                "under protection" in event["message"]
                for event in events
                if event["createdAt"] >= primary["createdAt"]
            ),
            last_event=events[0]["message"] if events else "",
            lacked_capacity_at=max(
                (event["createdAt"].timestamp() for event in capacity_events), default=0
            ),
        )

    def _fetch_version(self, revision: str) -> Version:
        """Read the test program's version from a revision's environment variables, and cache it."""
        if self._names.engine:
            return Version.FIRST  # the probes redeploy the same revision
        if revision not in self._versions:
            container = describe_definition(self._ecs, revision).containers[0]
            self._versions[revision] = Version(container.environment[VERSION_VARIABLE])
        return self._versions[revision]
