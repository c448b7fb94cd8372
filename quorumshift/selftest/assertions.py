"""Grades each self-test step from ECS's own timestamps, without I/O or the guard's records.

Each node is an ECS service with one task. ``before`` and ``after`` are the observations at the
start and end of a step, and include stopped tasks. A ``refusal`` says why an ECS operation failed,
and is empty on success. A step is *disturbed*, and so inconclusive, if something other than a
deployment stopped a task.

The *good version* and *bad version* are versions of the test program: one works, and the other
exits on startup.
"""

from collections.abc import Collection, Iterable, Sequence
from itertools import groupby

from quorumshift.domain.ecs.services import ECS_LAG_SECONDS
from quorumshift.domain.text import and_list
from quorumshift.selftest.observation import Observation, Task, Version
from quorumshift.selftest.result import Grade, SelftestVerdict, StepResult

DEPLOYED, ROLLED_BACK = "deployed", "rolled back"
"""The titles of the notifications that the guard must send."""
PROMPT_STOP_SECONDS = 120
"""A released task that stops later than this gets a warning."""
ROLLBACK_SECONDS = ECS_LAG_SECONDS / 2
"""How long the guard waits for ECS's rollback before it redeploys the old version itself."""
_EXPECTED_STOP_CODES = ("", "ServiceSchedulerInitiated")
"""The ``stopCode`` of a task that hasn't stopped, or that a deployment stopped."""
RUN_AGAIN = "The result is inconclusive, so run the test again."
_FAILURE_ADVICE = "Don't rely on the guard in this account, and please send us the report."


def decide_verdict(steps: Sequence[StepResult], *, finished: bool) -> SelftestVerdict:
    """Combine the steps' grades into a verdict. A failure counts even if the test didn't finish."""
    grades = {step.grade for step in steps}
    if Grade.FAIL in grades:
        return SelftestVerdict.DOES_NOT_HOLD
    if Grade.UNKNOWN in grades or not (steps and finished):
        return SelftestVerdict.COULD_NOT_RUN
    return SelftestVerdict.HOLDS


def grade_lock(while_locked: Observation, task_arn: str, stop_seconds: float | None) -> StepResult:
    """Grade whether a lock kept a task running during a deployment.

    ``while_locked`` is the last observation before the release. ``stop_seconds`` is how long the
    task kept running after the release, or ``None`` if that's unknown.
    """
    task = while_locked.task(task_arn)
    service = while_locked.service(task.service)
    if disturbance := _find_disturbance("lock", [task]):
        return disturbance
    if task.stopping is not None:
        seconds = task.stopping - service.deployed_at
        observed = f"ECS stopped the locked task {seconds:.0f} s into a deployment."
        return StepResult("lock", Grade.FAIL, observed, _FAILURE_ADVICE)
    if len(while_locked.list_running_tasks(task.service)) > 1:
        observed = "ECS started a second task next to the locked one, despite maximumPercent 100."
        return StepResult(
            "lock",
            Grade.FAIL,
            observed,
            f"Each node would have two tasks running at once. {_FAILURE_ADVICE}",
        )
    seconds = while_locked.at - service.deployed_at
    observed = f"The deployment left the locked task running for the whole {seconds:.0f} s."
    # Credit the lock only if an ECS event mentions it, or if ECS stopped the unlocked task in less
    # time than it had left the locked task running.
    if service.waits_for_lock or (stop_seconds is not None and stop_seconds < seconds):
        return StepResult("lock", Grade.OK, observed)
    observed += (
        " However, the lock may not be the reason: no ECS event mentioned it, and ECS took at "
        "least as long to stop the task after it was unlocked."
    )
    return StepResult("lock", Grade.UNKNOWN, observed, RUN_AGAIN)


def grade_renewal(refusal: str, gained_seconds: float) -> StepResult:
    """Grade a lock's renewal during a deployment, which extended its expiry by
    ``gained_seconds``."""
    if not refusal and gained_seconds > 0:
        return StepResult("renewal", Grade.OK, "ECS renewed the lock during the deployment.")
    return StepResult(
        "renewal",
        Grade.WARN,
        f"ECS didn't renew the lock during the deployment: {refusal or 'its expiry is unchanged'}.",
        "A deployment can wait only as long as its locks last, which is 36 to 48 hours by "
        "default. The guard cancels or rolls back the deployment before the locks expire, unless "
        "deployment.roll_back_others is false. Resolve a held deployment within a few hours.",
    )


def grade_release(stop_seconds: float | None, waited_seconds: float) -> StepResult:
    """Grade how soon an unlocked task began to stop. ``stop_seconds`` is ``None`` if it never
    did."""
    if stop_seconds is None:
        observed = f"The task was still running {waited_seconds:.0f} s after it was unlocked."
        return StepResult(
            "release", Grade.FAIL, observed, f"Deployments would hang. {_FAILURE_ADVICE}"
        )
    observed = f"ECS began stopping the task {max(stop_seconds, 0):.0f} s after it was unlocked."
    if stop_seconds <= PROMPT_STOP_SECONDS:
        return StepResult("release", Grade.OK, observed)
    advice = "This delay applies to every node, so allow for it in deployment.node_minutes."
    return StepResult("release", Grade.WARN, observed, advice)


def grade_overlap(old: Task, new: Task) -> StepResult:
    """Grade whether ECS waited for a task to exit before it created the replacement.

    ``startedAt`` can't show that: a replacement that is created early may just be slow to start.
    """
    if old.exited is None or new.created is None:
        return StepResult("overlap", Grade.UNKNOWN, "ECS reported no task timestamps.", RUN_AGAIN)
    gap = new.created - old.exited
    if gap >= 0:
        observed = f"ECS created the replacement {gap:.0f} s after the old task exited."
        return StepResult("overlap", Grade.OK, observed)
    return StepResult(
        "overlap",
        Grade.WARN,
        f"ECS created the replacement {-gap:.0f} s before the old task exited.",
        "Two tasks can briefly share a node's ID and volume, with or without a guard. "
        "Make sure that your server locks its data directory.",
    )


def has_failed_and_recovered(statuses: Iterable[str]) -> bool:
    """Whether a container's health changed at least twice, and so in both directions."""
    definite_statuses = (status for status in statuses if status in ("HEALTHY", "UNHEALTHY"))
    return len(list(groupby(definite_statuses))) > 2


def grade_readiness(task: Task, statuses: Sequence[str]) -> StepResult:
    """Grade what ECS reported for a non-essential container whose health check alternates.

    A problem is only a warning, because it affects only the presets that rely on such a container.
    """
    if disturbance := _find_disturbance("ready", [task]):
        return disturbance
    if not task.is_running:
        observed = f"ECS stopped a task with a failing non-essential container: {task.stop_reason}"
    elif has_failed_and_recovered(statuses):
        observed = "ECS reported a non-essential container's failure and recovery."
        return StepResult("ready", Grade.OK, observed)
    else:
        reported = ", then ".join(status for status, _ in groupby(statuses))
        observed = f"ECS didn't track a non-essential container's health. It reported {reported}."
    advice = (
        "Don't rely on a preset that adds a `ready` container (Valkey, Redis, MongoDB or Kafka), "
        "and please send us the report."
    )
    return StepResult("ready", Grade.WARN, observed, advice)


def grade_rollback(task: Task, refusal: str, seconds: float, *, deregistered: bool) -> StepResult:
    """Grade whether ECS's own rollback was quick enough for the guard, and kept the old task.

    ``task``: the old task, after the rollback and the release of its lock.
    ``seconds``: the time from the request until a poll first showed the old revision again.
    ``deregistered``: whether the old revision was deregistered before the rollback.
    """
    name = "deregistered" if deregistered else "rollback"
    subject = "ECS's rollback to a deregistered revision" if deregistered else "ECS's rollback"
    if disturbance := _find_disturbance(name, [task]):
        return disturbance
    advice = "A rollback may therefore also restart the unchanged nodes, one at a time."
    if task.is_running and not refusal:
        if seconds <= ROLLBACK_SECONDS:
            return StepResult(
                name, Grade.OK, f"{subject} took {seconds:.0f} s and kept the old task."
            )
        observed = f"{subject} took {seconds:.0f} s, but the guard waits {ROLLBACK_SECONDS:.0f} s."
        return StepResult(name, Grade.WARN, observed, advice)
    observed = f"{subject} failed: {refusal}." if refusal else f"{subject} replaced the old task."
    if deregistered:
        advice += " Keep old revisions registered; in Terraform, set skip_destroy."
    return StepResult(name, Grade.WARN, observed, advice)


def grade_deletion(task: Task, refusal: str, waited_seconds: float) -> StepResult:
    """Grade the deletion of a service whose task is locked."""
    advice = "Uninstall the guard before you delete its services."
    if refusal:
        observed = f"ECS refused to delete the service while its task was locked: {refusal}."
        return StepResult("deletion", Grade.WARN, observed, advice)
    if task.is_running:
        observed = f"The locked task was still running {waited_seconds:.0f} s after the deletion."
        return StepResult("deletion", Grade.WARN, observed, advice)
    observed = "ECS deleted the service and stopped its locked task."
    return StepResult(
        "deletion", Grade.OK, observed, "Locks don't prevent a service from being deleted."
    )


def count_max_nodes_down(before: Observation, after: Observation) -> int:
    """Return the largest number of nodes that were down at once between two observations.

    A node is down from when its task begins to stop until a replacement has started. The count can
    rise only when a task begins to stop, so checking those timestamps finds the peak even if no
    poll saw it.
    """
    max_down = 0
    for task in _list_tasks_since(before, after):
        if task.stopping is not None:
            services_up = {other.service for other in after.tasks if other.is_up_at(task.stopping)}
            max_down = max(max_down, len(after.services) - len(services_up))
    return max_down


def grade_install(before: Observation, after: Observation, lock_count: int) -> StepResult:
    """Grade whether ``install`` locked every node's task without restarting any."""
    return _grade_lock_count("install", before, after, lock_count, len(after.services))


def grade_uninstall(before: Observation, after: Observation, lock_count: int) -> StepResult:
    """Grade whether ``uninstall`` removed every lock without restarting a task."""
    return _grade_lock_count("uninstall", before, after, lock_count, 0)


def _grade_lock_count(
    name: str, before: Observation, after: Observation, lock_count: int, expected_count: int
) -> StepResult:
    """Pass the named step if it left the expected number of locks and stopped no task."""
    stopped = [task for task in _list_tasks_since(before, after) if task.stopping is not None]
    observed = (
        f"{lock_count} of {len(after.services)} tasks are locked, and {len(stopped)} restarted."
    )
    if lock_count == expected_count and not stopped:
        return StepResult(name, Grade.OK, observed)
    return _fail_unless_disturbed(name, observed, before, after)


def grade_good_version(before: Observation, after: Observation) -> StepResult:
    """Grade whether the guard deployed a working version to every node, one node at a time."""
    name = "good version"
    if (nodes_down := count_max_nodes_down(before, after)) > 1:
        return _fail_unless_disturbed(
            name, f"{nodes_down} nodes were down at the same time.", before, after
        )
    if not after.is_steady_on(Version.GOOD):
        observed = f"The good version hadn't reached every node after {after.at - before.at:.0f} s."
        return _grade_unfinished(name, observed, before, after)
    return StepResult(name, Grade.OK, "The good version reached every node, one node at a time.")


def grade_bad_version(before: Observation, after: Observation) -> StepResult:
    """Grade whether the guard confined a version that exits on startup to one node, and rolled it
    back."""
    name = "bad version"
    if (nodes_down := count_max_nodes_down(before, after)) > 1:
        return _fail_unless_disturbed(
            name, f"{nodes_down} nodes were down at the same time.", before, after
        )
    nodes_reached = len(after.find_services_that_ran(Version.BAD))
    if nodes_reached != 1:
        observed = f"The bad version reached {nodes_reached} nodes instead of one."
        if nodes_reached:
            return _fail_unless_disturbed(name, observed, before, after)
        return _grade_unfinished(name, observed, before, after)
    if not after.is_steady_on(Version.GOOD):
        observed = f"The bad version was not rolled back within {after.at - before.at:.0f} s."
        return _grade_unfinished(name, observed, before, after)
    return StepResult(name, Grade.OK, "The bad version reached one node and was rolled back.")


def grade_notifications(titles: Collection[str]) -> StepResult:
    """Grade whether the guard's SNS topic delivered both of the expected notifications."""
    if missing := [f'"{title}"' for title in (DEPLOYED, ROLLED_BACK) if title not in titles]:
        observed = f"No notification arrived for {and_list(missing)}."
        return StepResult("messages", Grade.FAIL, observed, _FAILURE_ADVICE)
    observed = f'The "{DEPLOYED}" and "{ROLLED_BACK}" notifications arrived.'
    return StepResult("messages", Grade.OK, observed)


def grade_unguarded(before: Observation, after: Observation) -> StepResult:
    """Grade the control experiment. Without the guard, a deployment must take several nodes down at
    once, or the guarded steps prove nothing."""
    if (nodes_down := count_max_nodes_down(before, after)) > 1:
        observed = f"Without the guard, {nodes_down} nodes were down at the same time."
        return StepResult("unguarded", Grade.OK, observed)
    observed = "Even without the guard, no two nodes were down at the same time."
    return StepResult("unguarded", Grade.UNKNOWN, observed, RUN_AGAIN)


def _list_tasks_since(before: Observation, after: Observation) -> list[Task]:
    """List the tasks in ``after``, except those that had already begun to stop in ``before``."""
    already_stopping = {task.arn for task in before.tasks if task.stopping is not None}
    return [task for task in after.tasks if task.arn not in already_stopping]


def discount_if_disturbed(step: StepResult, before: Observation, after: Observation) -> StepResult:
    """Make a step inconclusive if something other than a deployment stopped a task meanwhile."""
    if disturbance := _find_disturbance(step.name, _list_tasks_since(before, after)):
        return StepResult(
            step.name, Grade.UNKNOWN, f"{step.observed} {disturbance.observed}", RUN_AGAIN
        )
    return step


def _fail_unless_disturbed(
    name: str, observed: str, before: Observation, after: Observation
) -> StepResult:
    return discount_if_disturbed(
        StepResult(name, Grade.FAIL, observed, _FAILURE_ADVICE), before, after
    )


def _grade_unfinished(
    name: str, observed: str, before: Observation, after: Observation
) -> StepResult:
    """Fail a deployment that didn't finish, unless ECS lacked the capacity to finish it."""
    if any(service.lacked_capacity_at >= before.at for service in after.services):
        return StepResult(name, Grade.UNKNOWN, f"{observed} ECS couldn't place a task.", RUN_AGAIN)
    return _fail_unless_disturbed(name, observed, before, after)


def _find_disturbance(name: str, tasks: Iterable[Task]) -> StepResult | None:
    """Return an inconclusive result for the named step if a task stopped for a reason other than a
    deployment, such as a host failure. The bad version is exempt, because it's meant to exit."""
    for task in tasks:
        if task.version is not Version.BAD and task.stop_code not in _EXPECTED_STOP_CODES:
            observed = f"A task stopped unexpectedly: {task.stop_code} ({task.stop_reason})."
            return StepResult(name, Grade.UNKNOWN, observed, RUN_AGAIN)
    return None
