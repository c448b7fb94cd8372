"""Tests that locking and releasing a task preserves any task protection that others have set.

Each lock is recorded in a task tag, with the previous protection's expiry. ``lock(tasks, 120)``
locks for 120 minutes.
"""

import contextlib
import itertools
from collections.abc import Callable
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

import pytest
from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
from quorumshift.adapters.aws.ecs.service import TaskLocks
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.lock_record import TAG
from tests.adapters.aws.api import Api, make_client_error

TASKS = [f"arn:aws:ecs:eu-west-1:123456789012:task/c/{number}" for number in range(12)]
NOW = 1_790_000_000.0
LOCK_SECONDS = 7200.0


def strip_cluster(task: str) -> str:
    """Return the task's ARN in the form that ECS's task protection API reports."""
    return task.replace("task/c/", "task/")


def make_failure(task: str, reason: str) -> dict[str, str]:
    return {"arn": strip_cluster(task), "reason": reason}


class FakeEcs:
    """A fake ECS that runs ``TASKS``. Pass ``t1=TIME`` to start with task 1 protected until then.

    ``until``: when each task's protection expires, or ``None``.
    ``now``: the time in epoch seconds. Each protection update takes one second.
    ``ours``: the adapter under test.
    """

    def __init__(self, **until: float) -> None:
        self.now = NOW
        self.until = {task: until.get(f"t{index}") for index, task in enumerate(TASKS)}
        self.tags: dict[str, dict[str, str]] = {task: {} for task in TASKS}
        self.api = Api(
            "ecs",
            describe_tasks=self._describe,
            get_task_protection=self._get,
            update_task_protection=self._update,
            tag_resource=self._tag,
            untag_resource=self._untag,
        )
        clock: Any = SimpleNamespace(now=lambda: self.now)
        self.ours = EcsTaskProtection(Client(lambda: self.api), "c", clock)

    def _describe(self, tasks: list[str], include: list[str], **_: Any) -> dict[str, Any]:
        assert include == ["TAGS"]
        return {
            "tasks": [
                {
                    "taskArn": task,
                    "tags": [{"key": k, "value": v} for k, v in self.tags[task].items()],
                }
                for task in tasks
                if task in self.until
            ]
        }

    def _get(self, tasks: list[str], **_: Any) -> dict[str, Any]:
        return {
            "protectedTasks": [
                {
                    "taskArn": strip_cluster(task),
                    "protectionEnabled": True,
                    "expirationDate": datetime.fromtimestamp(until, UTC),
                }
                for task in tasks
                if (until := self.until.get(task)) is not None and until > self.now
            ]
        }

    def _update(
        self, tasks: list[str], protectionEnabled: bool, expiresInMinutes: int = 0, **_: Any
    ) -> dict[str, Any]:
        self.now += 1
        missing = [task for task in tasks if task not in self.until]
        until = self.now + expiresInMinutes * 60 if protectionEnabled else None
        self.until |= {task: until for task in tasks if task in self.until}
        return {"failures": [make_failure(task, "MISSING") for task in missing]}

    def _tag(self, resourceArn: str, tags: list[dict[str, str]]) -> dict[str, Any]:
        self.tags[resourceArn] |= {tag["key"]: tag["value"] for tag in tags}
        return {}

    def _untag(self, resourceArn: str, tagKeys: list[str]) -> dict[str, Any]:
        for key in tagKeys:
            self.tags[resourceArn].pop(key, None)
        return {}


def test_tasks_are_locked_in_batches_of_ten_and_release_removes_protection_and_tags() -> None:
    ecs = FakeEcs()
    ecs.ours.lock(TASKS, 120)
    asked = ecs.api.asked("update_task_protection")
    assert [len(one["tasks"]) for one in asked] == [10, 2]
    assert asked[0]["expiresInMinutes"] == 120
    # The tag's key ends with NOW in milliseconds.
    assert all(list(tags) == [f"{TAG}:1790000000000"] for tags in ecs.tags.values())
    ecs.ours.release(TASKS)
    assert set(ecs.until.values()) == {None}
    assert not any(ecs.tags.values())


def test_release_leaves_tasks_that_were_never_locked_unchanged() -> None:
    ecs = FakeEcs(t0=NOW + 60, t1=NOW + 2 * LOCK_SECONDS)
    before = dict(ecs.until)
    ecs.ours.release(TASKS)
    assert ecs.until == before
    assert not ecs.api.asked("update_task_protection")
    assert not ecs.api.asked("untag_resource")


def test_release_restores_each_tasks_previous_protection() -> None:
    ecs = FakeEcs(t1=NOW + 1800, t2=NOW + 2 * LOCK_SECONDS, t3=NOW + 30)
    ecs.ours.lock(TASKS[:4], 120)
    assert ecs.until[TASKS[1]] == ecs.until[TASKS[0]] == NOW + 1 + LOCK_SECONDS
    assert ecs.until[TASKS[2]] == NOW + 2 * LOCK_SECONDS, (
        "it lasts longer than ours, and is not shortened"
    )
    ecs.now = NOW + 900
    ecs.ours.lock(TASKS[:4], 120)  # a renewal
    ecs.ours.release(TASKS[:4])
    assert ecs.until[TASKS[0]] is None
    # Restored protection is rounded up to whole minutes.
    assert NOW + 1800 <= (ecs.until[TASKS[1]] or 0) <= NOW + 1870
    assert ecs.until[TASKS[2]] == NOW + 2 * LOCK_SECONDS
    assert ecs.until[TASKS[3]] is None, "which had ended meanwhile"
    assert not any(ecs.tags.values())


def test_release_keeps_protection_that_the_task_set_while_locked() -> None:
    ecs = FakeEcs()
    ecs.ours.lock(TASKS[:1], 120)
    ecs.now = NOW + 600
    theirs = ecs.until[TASKS[0]] = ecs.now + LOCK_SECONDS
    ecs.ours.release(TASKS[:1])
    assert ecs.until[TASKS[0]] == theirs
    assert not ecs.tags[TASKS[0]]
    ecs.ours.release(TASKS[:1])
    assert ecs.until[TASKS[0]] == theirs


@pytest.mark.parametrize("before", [None, NOW + 1800, NOW + 2 * LOCK_SECONDS])
@pytest.mark.parametrize("deed", ["lock", "renew", "release"])
def test_previous_protection_is_restored_after_a_crash_between_any_two_calls(
    before: float | None, deed: str
) -> None:
    """``deed`` is the action that crashes. A release follows, with or without another lock
    first."""
    for dies_at, next_deed in itertools.product(range(1, 8), ["lock", "release"]):
        ecs = FakeEcs()
        ecs.until[TASKS[0]] = before
        if deed != "lock":
            ecs.ours.lock(TASKS[:1], 120)
            ecs.now += 400
        answers = ecs.api.answers
        ecs.api.answers = crash_before_call(answers, dies_at)
        with contextlib.suppress(MemoryError):
            if deed == "release":
                ecs.ours.release(TASKS[:1])
            else:
                ecs.ours.lock(TASKS[:1], 120)
        ecs.api.answers = answers
        if next_deed == "lock":
            ecs.ours.lock(TASKS[:1], 120)
        ecs.ours.release(TASKS[:1])
        after = ecs.until[TASKS[0]]
        assert not ecs.tags[TASKS[0]]
        if before is None:
            assert after is None
        else:
            assert after is not None
            assert before <= after <= before + 130  # each restore rounds up to whole minutes


def crash_before_call(answers: dict[str, Any], call_number: int) -> dict[str, Any]:
    """Wrap the responses so that the given call (from 1) raises ``MemoryError``, as a crash."""
    calls = itertools.count(1)

    def before(answer: Any) -> Any:
        def call(**parameters: Any) -> Any:
            if next(calls) == call_number:
                raise MemoryError
            return answer(**parameters)

        return call

    return {name: before(answer) for name, answer in answers.items()}


def test_deployment_blocked_fails_the_lock_and_release_still_removes_its_tag() -> None:
    ecs = FakeEcs()
    blocked = {"failures": [make_failure(TASKS[3], "DEPLOYMENT_BLOCKED")]}
    ecs.api.answers["update_task_protection"] = blocked
    with pytest.raises(ChangeRefused, match="task 3: DEPLOYMENT_BLOCKED"):
        ecs.ours.lock(TASKS[3:4], 120)
    ecs.api.answers["update_task_protection"] = {}  # ECS only limits enabling protection
    ecs.ours.release(TASKS[3:4])
    assert not ecs.tags[TASKS[3]]


@pytest.mark.parametrize("reason", ["MISSING", "TASK_NOT_VALID"])
def test_missing_task_is_ignored_by_release_but_fails_a_lock(reason: str) -> None:
    ecs = FakeEcs()
    ecs.ours.lock(TASKS[:1], 120)
    answer = {"failures": [make_failure(TASKS[0], reason)]}
    ecs.api.answers["update_task_protection"] = answer
    ecs.ours.release(TASKS[:1])
    del ecs.until[TASKS[1]]
    ecs.ours.release(TASKS[1:2])
    assert not ecs.api.asked("untag_resource")
    with pytest.raises(ChangeRefused, match=reason):
        ecs.ours.lock(TASKS[:1], 120)


def test_stopping_task_is_ignored_without_hiding_another_tasks_failure() -> None:
    """Neither ``lock`` nor ``release`` may raise until task 1 fails too."""
    ecs = FakeEcs()
    ecs.ours.lock(TASKS[:2], 120)
    failures = [make_failure(TASKS[0], "TASK_STOPPING_OR_STOPPED")]
    ecs.api.answers["update_task_protection"] = {"failures": failures}
    ecs.ours.lock(TASKS[:2], 120)
    ecs.ours.release(TASKS[:2])
    failures.append(make_failure(TASKS[1], "DEPLOYMENT_BLOCKED"))
    with pytest.raises(ChangeRefused, match="task 1: DEPLOYMENT_BLOCKED"):
        ecs.ours.lock(TASKS[:2], 120)


def test_stopped_task_that_cannot_be_tagged_does_not_block_other_tasks() -> None:
    ecs = FakeEcs()
    ecs.ours.lock(TASKS[:1], 120)
    said = "The specified task is stopped. Specify a running task and try again."

    def unless_stopped(answer: Any) -> Any:
        def call(resourceArn: str, **more: Any) -> Any:
            if resourceArn == TASKS[0]:
                error: Any = {"Error": {"Code": "InvalidParameterException", "Message": said}}
                raise ClientError(error, "TagResource")
            return answer(resourceArn=resourceArn, **more)

        return call

    for operation in ("tag_resource", "untag_resource"):
        ecs.api.answers[operation] = unless_stopped(ecs.api.answers[operation])
    ecs.now += 600
    ecs.ours.lock(TASKS[:2], 120)
    assert ecs.until[TASKS[1]] == ecs.now + LOCK_SECONDS
    ecs.until[TASKS[0]] = None
    ecs.ours.release(TASKS[:2])
    assert not ecs.tags[TASKS[1]]


@pytest.mark.parametrize("operation", ["update_task_protection", "tag_resource"])
def test_client_error_refuses_the_lock_and_server_error_is_transient(operation: str) -> None:
    ecs = FakeEcs()
    ecs.api.answers[operation] = make_client_error("ClientException")
    with pytest.raises(ChangeRefused, match="ClientException was said"):  # the fake error's message
        ecs.ours.lock(TASKS[:1], 120)
    ecs.api.answers[operation] = make_client_error("ServerException", status=500)
    with pytest.raises(Transient):
        ecs.ours.lock(TASKS[:1], 120)


def test_task_is_not_locked_if_the_lock_tag_cannot_be_written() -> None:
    """Without the tag, the lock would be indistinguishable from the task's own protection."""
    ecs = FakeEcs()
    ecs.api.answers["tag_resource"] = make_client_error("AccessDeniedException")
    with pytest.raises(ChangeRefused, match=f"cannot add the {TAG} tag to task 0"):
        ecs.ours.lock(TASKS[:1], 120)
    assert ecs.until[TASKS[0]] is None


def delay_next_call(ecs: FakeEcs, operation: str, meanwhile: Callable[[], None]) -> None:
    """Run ``meanwhile`` just before the next call to ``operation`` takes effect."""
    answer = ecs.api.answers[operation]

    def late(**parameters: Any) -> Any:
        ecs.api.answers[operation] = answer
        meanwhile()
        return answer(**parameters)

    ecs.api.answers[operation] = late


def test_delayed_untag_keeps_the_tag_of_a_newer_lock() -> None:
    ecs = FakeEcs()
    ecs.ours.lock(TASKS[:1], 120)
    delay_next_call(ecs, "untag_resource", lambda: ecs.ours.lock(TASKS[:1], 120))
    ecs.ours.release(TASKS[:1])
    assert ecs.until[TASKS[0]]
    ecs.ours.release(TASKS[:1])
    assert (ecs.until[TASKS[0]], ecs.tags[TASKS[0]]) == (None, {})


def test_renewal_that_lands_after_a_concurrent_release_can_still_be_released() -> None:
    ecs = FakeEcs()
    ecs.ours.lock(TASKS[:1], 120)
    delay_next_call(ecs, "update_task_protection", lambda: ecs.ours.release(TASKS[:1]))
    ecs.ours.lock(TASKS[:1], 120)
    assert ecs.until[TASKS[0]]
    ecs.ours.release(TASKS[:1])
    assert (ecs.until[TASKS[0]], ecs.tags[TASKS[0]]) == (None, {})


@pytest.mark.parametrize("refuses", [False, True])
def test_repeated_locking_does_not_accumulate_tags(refuses: bool) -> None:
    """ECS allows 50 tags per task."""
    ecs = FakeEcs()
    if refuses:
        ecs.api.answers["update_task_protection"] = make_client_error("ClientException")
    for _ in range(5):
        ecs.now += 600
        with contextlib.suppress(ChangeRefused):
            ecs.ours.lock(TASKS[:1], 120)
    # A successful renewal writes a second tag, in case a concurrent release removed the first.
    assert len(ecs.tags[TASKS[0]]) == (1 if refuses else 2)


@pytest.mark.parametrize("renewed", [False, True])
def test_lock_tag_without_a_timestamp_in_its_key_is_read_and_removed(renewed: bool) -> None:
    ecs = FakeEcs(t0=NOW + LOCK_SECONDS)
    record = f"until:{NOW + LOCK_SECONDS:.0f} before:{NOW + 600:.0f}"
    ecs.tags[TASKS[0]] = {"quorumshift:lock": record, "quorumshift:locker": "theirs"}
    if renewed:
        ecs.ours.lock(TASKS[:1], 360)
    ecs.ours.release(TASKS[:1])
    assert ecs.until[TASKS[0]] == pytest.approx(NOW + 600, abs=5)
    assert ecs.tags[TASKS[0]] == {"quorumshift:locker": "theirs"}


def test_lock_released_between_two_reads_is_not_listed_as_foreign_protection():
    ecs = FakeEcs(t1=NOW + LOCK_SECONDS)
    ecs.ours.lock(TASKS[:1], 60)
    reader = TaskLocks(Client(lambda: ecs.api), "c")
    locks = reader.protected_until(TASKS)
    ecs.ours.release(TASKS[:1])
    (listing,) = reader.listings([TASKS], locks)
    assert listing.locks == {TASKS[1]: NOW + LOCK_SECONDS}
