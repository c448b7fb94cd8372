"""Vote locks: ECS task protection (UpdateTaskProtection), and a record of which ones are ours."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, chunks, paginate
from quorumshift.adapters.aws.ecs.service import TaskLocks, record_of
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.errors import ChangeRefused
from quorumshift.domain.handover.lock_record import (
    TAG,
    LockRecord,
    foreign_until,
    minutes_to_restore,
    record_for_lock,
)
from quorumshift.domain.serialization import key_at, tags_named
from quorumshift.ports.system import Clock

_AT_ONCE = 10
"""The most tasks that one call takes (API reference of UpdateTaskProtection)."""
_STOPPING = "TASK_STOPPING_OR_STOPPED"
_GONE = ("MISSING", "TASK_NOT_VALID", _STOPPING)
_NO_TAGS_ANY_MORE = "The specified task is stopped"
"""TagResource and UntagResource have no error code of their own for that."""


class _Held(NamedTuple):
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

    def __init__(self, ecs: Any, cluster: str, clock: Clock) -> None:
        self._ecs = ecs
        self._cluster = cluster
        self._locks = TaskLocks(ecs, cluster)
        self._clock = clock

    def lock(self, tasks: Sequence[str], minutes: int) -> None:
        """Protect these tasks (ARNs), or protect them for longer. Raises ``ChangeRefused``, but not
        for a task that stops: no lock can keep it, and the next observation shows it as lost."""
        held, now = self._held(tasks), self._clock.now()
        todo = [
            task for task in tasks if task not in held
        ]  # ECS will say why it cannot be protected
        key, renewed = key_at(TAG, now), {}
        for task, one in held.items():
            if record := record_for_lock(one.record, one.until, now, minutes):
                self._record(task, key, record)
                self._forget(task, [older for older in one.keys if older != key])
                todo.append(task)
                if one.keys:
                    renewed[task] = record
        failures = self._update(todo, protectionEnabled=True, expiresInMinutes=minutes)
        # A release between the record and the renewal has removed that record, and not this lock.
        for task, record in renewed.items():
            if all(arn_suffix(one.get("arn")) != arn_suffix(task) for one in failures):
                self._record(task, f"{key}:renewed", record)
        if first := next((one for one in failures if one.get("reason") != _STOPPING), None):
            raise ChangeRefused(
                f"ECS refused to protect task {arn_suffix(first.get('arn'))}: {first.get('reason')} "
                f"{first.get('detail', '')}; the number of protected tasks cannot exceed the "
                "service's desired count"
            )

    def release(self, tasks: Sequence[str]) -> None:
        """Release our locks: the tasks get the protection back that they had before, if any. Raises
        ``ChangeRefused``, but not for a task that is gone."""
        held, now = self._held(tasks), self._clock.now()
        back = {task: minutes_to_restore(one.record, one.until, now) for task, one in held.items()}
        ending = [task for task, minutes in back.items() if minutes == 0]
        failures = self._update(ending, protectionEnabled=False)
        for task, minutes in back.items():
            if minutes:
                again: dict[str, Any] = {"protectionEnabled": True, "expiresInMinutes": minutes}
                failures += self._update([task], **again)
        left = [one for one in failures if one.get("reason") not in _GONE]
        failed = {arn_suffix(one.get("arn")) for one in failures}
        for task, one in held.items():
            if one.record and arn_suffix(task) not in failed:
                self._forget(task, one.keys)
        if left:
            raise ChangeRefused(
                "ECS refused to remove scale-in protection from task "
                f"{arn_suffix(left[0].get('arn'))}: {left[0].get('reason')} "
                f"{left[0].get('detail', '')}; the protection will expire automatically"
            )

    def release_all(self, services: Sequence[str]) -> list[str]:
        """Release our locks on all tasks of these services, and return those tasks. It asks no
        node, and a service that is gone has no locks. Raises ``ChangeRefused``."""
        ours = [task for one in services for task, held in self._of(one).items() if held.record]
        self.release(ours)
        return ours

    def ending_within(self, service: str, seconds: float) -> tuple[str, ...]:
        """Return the tasks of a service whose lock is ours, and ends so soon. It asks no node."""
        limit = self._clock.now() + seconds
        return tuple(
            task
            for task, held in self._of(service).items()
            if held.until and held.until <= limit
            if foreign_until(held.record, held.until) != held.until
        )

    def _of(self, service: str) -> dict[str, _Held]:
        which: dict[str, Any] = {"cluster": self._cluster, "serviceName": service}
        which["desiredStatus"] = "RUNNING"
        try:
            return self._held(list(paginate(self._ecs.list_tasks, "taskArns", **which)))
        except ClientError as error:
            if aws_error_code(error) not in (
                "ClusterNotFoundException",
                "ServiceNotFoundException",
            ):
                raise
            return {}

    def _held(self, tasks: Sequence[str]) -> dict[str, _Held]:
        until = self._locks.protected_until(tasks)
        return {
            str(task["taskArn"]): _Held(
                record_of(task),
                until.get(str(task["taskArn"])),
                list(tags_named(TAG, task.get("tags"))),
            )
            for task in self._locks.described(tasks)
        }

    def _record(self, task: str, key: str, record: LockRecord) -> None:
        try:
            self._ecs.tag_resource(resourceArn=task, tags=[{"key": key, "value": record.text()}])
        except ClientError as error:
            if _NO_TAGS_ANY_MORE in aws_error_message(error):
                return
            raise ChangeRefused(
                f"cannot add the {TAG} tag to task {arn_suffix(task)}: {aws_error_message(error)}. The task was "
                "not locked, because quorumshift needs this tag to distinguish its lock from other "
                "scale-in protection"
            ) from error

    def _forget(self, task: str, keys: list[str]) -> None:
        if not keys:
            return
        try:
            self._ecs.untag_resource(resourceArn=task, tagKeys=keys)
        except ClientError as error:
            if _NO_TAGS_ANY_MORE in aws_error_message(error):
                return
            raise ChangeRefused(
                f"cannot remove the {TAG} tag from task {arn_suffix(task)}: {aws_error_message(error)}"
            ) from error

    def _update(self, tasks: Sequence[str], **what: Any) -> list[dict[str, Any]]:
        failures: list[dict[str, Any]] = []
        for some in chunks(tasks, _AT_ONCE):
            try:
                answer = self._ecs.update_task_protection(cluster=self._cluster, tasks=some, **what)
            except ClientError as error:
                raise ChangeRefused(
                    f"cannot update scale-in protection for {', '.join(map(arn_suffix, some))}: "
                    f"{aws_error_message(error)}"
                ) from error
            failures += answer.get("failures", [])
        return failures
