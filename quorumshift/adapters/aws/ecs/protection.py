"""Locks tasks with ECS task protection. A *record*, stored in a task's tags, identifies a lock as
ours and remembers any earlier protection."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import (
    EcsClient,
    aws_error_code,
    aws_error_message,
    chunks,
)
from quorumshift.adapters.aws.ecs.reader import describe_tasks, list_task_arns
from quorumshift.adapters.aws.ecs.service import TaskLocks, record_of
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.handover.lock_record import (
    TAG,
    LockRecord,
    build_lock_record,
    find_external_expiry,
    minutes_to_give_back,
)
from quorumshift.domain.serialization import build_timestamped_key, select_record_tags
from quorumshift.ports.system import Clock

_MAX_TASKS_PER_CALL = 10
"""The most tasks that one call takes (API reference of UpdateTaskProtection)."""
_STOPPING = "TASK_STOPPING_OR_STOPPED"
_GONE = ("MISSING", "TASK_NOT_VALID", _STOPPING)
_TASK_STOPPED_MESSAGE = "The specified task is stopped"
"""TagResource and UntagResource have no specific error code for a stopped task."""


class _Protection(NamedTuple):
    """How a task is protected: our last record, the end of its protection (epoch seconds), and the
    keys of all our records."""

    record: LockRecord | None
    until: float | None
    keys: list[str]


class EcsTaskProtection:
    """Implements ``ports.TaskProtection`` for the tasks of one cluster.

    The record is written before the task is locked, and removed after the lock was released. Both
    operations read the tasks first, because a plan may be minutes old, and others protect tasks
    too.
    """

    def __init__(self, ecs: EcsClient, cluster: str, clock: Clock) -> None:
        self._ecs = ecs
        self._cluster = cluster
        self._locks = TaskLocks(ecs, cluster)
        self._clock = clock

    def lock(self, tasks: Sequence[str], minutes: int) -> None:
        """Lock these tasks (ARNs) for at least ``minutes``, or extend their locks.

        Raises ``ChangeRefused``, except for a task that's already stopping: no lock can save it,
        and the next observation shows it as lost.
        """
        protections = self._read_protections(tasks)
        now = self._clock.now()
        # Include tasks that ECS didn't describe, so that it reports why they can't be protected.
        to_lock = [task for task in tasks if task not in protections]
        key = build_timestamped_key(TAG, now)
        renewed = {}
        for task, protection in protections.items():
            # No record is built for a task that's already protected for longer.
            if record := build_lock_record(protection.record, protection.until, now, minutes):
                self._write_record(task, key, record)
                self._remove_records(task, [older for older in protection.keys if older != key])
                to_lock.append(task)
                if protection.keys:
                    renewed[task] = record
        failures = self._update_protection(
            to_lock, protectionEnabled=True, expiresInMinutes=minutes
        )
        # Tag renewed locks again: a concurrent release may have removed the record written above.
        for task, record in renewed.items():
            if all(arn_suffix(failure.get("arn")) != arn_suffix(task) for failure in failures):
                self._write_record(task, f"{key}:renewed", record)
        errors = (failure for failure in failures if failure.get("reason") != _STOPPING)
        if first := next(errors, None):
            raise ChangeRefused(
                f"ECS refused to protect task {arn_suffix(first.get('arn'))}: "
                f"{first.get('reason')} {first.get('detail', '')}; the number of protected tasks "
                "cannot exceed the service's desired count"
            )

    def release(self, tasks: Sequence[str]) -> None:
        """Release our locks: the tasks get the protection back that they had before, if any. Raises
        ``ChangeRefused``, but not for a task that is gone."""
        protections = self._read_protections(tasks)
        now = self._clock.now()
        # Minutes of earlier protection to put back: 0 if there is none, None if we hold no lock.
        minutes_by_task = {
            task: minutes_to_give_back(protection.record, protection.until, now)
            for task, protection in protections.items()
        }
        to_unprotect = [task for task, minutes in minutes_by_task.items() if minutes == 0]
        failures = self._update_protection(to_unprotect, protectionEnabled=False)
        for task, minutes in minutes_by_task.items():
            if minutes:
                arguments: dict[str, Any] = {"protectionEnabled": True, "expiresInMinutes": minutes}
                failures += self._update_protection([task], **arguments)
        errors = [failure for failure in failures if failure.get("reason") not in _GONE]
        failed = {arn_suffix(failure.get("arn")) for failure in failures}
        for task, protection in protections.items():
            if protection.record and arn_suffix(task) not in failed:
                self._remove_records(task, protection.keys)
        if errors:
            raise ChangeRefused(
                "ECS refused to remove scale-in protection from task "
                f"{arn_suffix(errors[0].get('arn'))}: {errors[0].get('reason')} "
                f"{errors[0].get('detail', '')}; the protection will expire automatically"
            )

    def release_all(self, services: Sequence[str]) -> list[str]:
        """Release our locks in these services without contacting any node, and return the unlocked
        tasks. Deleted services are skipped. Raises ``ChangeRefused``."""
        locked_tasks = [
            task
            for service in services
            for task, protection in self._read_service_protections(service).items()
            if protection.record
        ]
        self.release(locked_tasks)
        return locked_tasks

    def list_expiring_locks(self, service: str, seconds: float) -> tuple[str, ...]:
        """Return the tasks on which our lock expires within ``seconds``, without contacting any
        node. Protection that someone else set doesn't count."""
        limit = self._clock.now() + seconds
        return tuple(
            task
            for task, protection in self._read_service_protections(service).items()
            if protection.until and protection.until <= limit
            # The lock is ours if the expiry would be different without it.
            if find_external_expiry(protection.record, protection.until) != protection.until
        )

    def _read_service_protections(self, service: str) -> dict[str, _Protection]:
        """Read the protection of the service's running tasks. A deleted service has none."""
        try:
            return self._read_protections(
                list_task_arns(
                    self._ecs, self._cluster, serviceName=service, desiredStatus="RUNNING"
                )
            )
        except ClientError as error:
            if aws_error_code(error) not in (
                "ClusterNotFoundException",
                "ServiceNotFoundException",
            ):
                raise
            return {}

    def _read_protections(self, tasks: Sequence[str]) -> dict[str, _Protection]:
        """Read each task's protection and records, by ARN. Omit tasks that ECS doesn't know."""
        until = self._locks.protected_until(tasks)
        return {
            str(task["taskArn"]): _Protection(
                record_of(task),
                until.get(str(task["taskArn"])),
                list(select_record_tags(TAG, task.get("tags"))),
            )
            for task in describe_tasks(self._ecs, self._cluster, tasks, tags=True)
        }

    def _write_record(self, task: str, key: str, record: LockRecord) -> None:
        try:
            self._ecs.tag_resource(resourceArn=task, tags=[{"key": key, "value": record.text()}])
        except ClientError as error:
            if _TASK_STOPPED_MESSAGE in aws_error_message(error):
                return
            raise ChangeRefused(
                f"cannot add the {TAG} tag to task {arn_suffix(task)}: "
                f"{aws_error_message(error)}. The task was not locked, because quorumshift needs "
                "this tag to distinguish its lock from other scale-in protection"
            ) from error

    def _remove_records(self, task: str, keys: list[str]) -> None:
        if not keys:
            return
        try:
            self._ecs.untag_resource(resourceArn=task, tagKeys=keys)
        except ClientError as error:
            if _TASK_STOPPED_MESSAGE in aws_error_message(error):
                return
            raise ChangeRefused(
                f"cannot remove the {TAG} tag from task {arn_suffix(task)}: "
                f"{aws_error_message(error)}"
            ) from error

    def _update_protection(self, tasks: Sequence[str], **arguments: Any) -> list[dict[str, Any]]:
        """Call UpdateTaskProtection in batches, and return the failures for individual tasks."""
        failures: list[dict[str, Any]] = []
        for batch in chunks(tasks, _MAX_TASKS_PER_CALL):
            try:
                response = self._ecs.update_task_protection(
                    cluster=self._cluster, tasks=batch, **arguments
                )
            except ClientError as error:
                raise ChangeRefused(
                    f"cannot update scale-in protection for {', '.join(map(arn_suffix, batch))}: "
                    f"{aws_error_message(error)}"
                ) from error
            failures += map(dict, response.get("failures", []))
        return failures
