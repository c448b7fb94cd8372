"""Grades each step by ECS's own timestamps. It does no I/O, and knows no record of the guard's."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from itertools import groupby

from quorumshift.domain.text import and_list
from quorumshift.guard.model.record import LAG_SECONDS
from quorumshift.selftest.observation import Observation, Task, Version
from quorumshift.selftest.result import Grade, SelftestVerdict, StepResult

DEPLOYED, ROLLED_BACK = "deployed", "rolled back"
"""The titles of the messages that must arrive."""
PROMPT_SECONDS = 120
"""A released task that stops later than this gets a warning."""
ROLLBACK_SECONDS = LAG_SECONDS / 2
"""How long the guard waits for ECS's rollback before it redeploys the old version itself."""
_BY_A_DEPLOYMENT = ("", "ServiceSchedulerInitiated")
RUN_AGAIN = "The result is inconclusive, so run the test again."
_REPORT = "Don't rely on the guard in this account, and please send us the report."


def verdict(steps: Sequence[StepResult], *, finished: bool) -> SelftestVerdict:
    """Sum the steps up. A failure counts even if the test broke off afterwards."""
    grades = {step.grade for step in steps}
    if Grade.FAIL in grades:
        return SelftestVerdict.DOES_NOT_HOLD
    if Grade.UNKNOWN in grades or not (steps and finished):
        return SelftestVerdict.COULD_NOT_RUN
    return SelftestVerdict.HOLDS


def lock(held: Observation, arn: str, stop_seconds: float | None) -> StepResult:
    """Grade whether a lock has held a deployment.

    ``held``: the last observation before the release. ``stop_seconds``: how long the task ran on
    without its lock; ``None``: that is not known.
    """
    task = held.task(arn)
    service = held.service(task.service)
    if disturbed := _disturbance("lock", [task]):
        return disturbed
    if task.stopping is not None:
        seconds = task.stopping - service.deployed
        observed = f"ECS stopped the locked task {seconds:.0f} s into a deployment."
        return StepResult("lock", Grade.FAIL, observed, _REPORT)
    if len(held.running(task.service)) > 1:
        observed = "ECS started a second task next to the locked one, despite maximumPercent 100."
        return StepResult(
            "lock",
            Grade.FAIL,
            observed,
            f"Each node would have two tasks running at once. {_REPORT}",
        )
    seconds = held.at - service.deployed
    observed = f"The deployment left the locked task running for the whole {seconds:.0f} s."
    if service.waits_for_lock or (stop_seconds is not None and stop_seconds < seconds):
        return StepResult("lock", Grade.OK, observed)
    observed += (
        " However, the lock may not be the reason: no ECS event mentioned it, and ECS took at "
        "least as long to stop the task after it was unlocked."
    )
    return StepResult("lock", Grade.UNKNOWN, observed, RUN_AGAIN)


def renewal(refusal: str, gained_seconds: float) -> StepResult:
    """Grade the renewal of a lock during a deployment."""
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


def release(stop_seconds: float | None, waited_seconds: float) -> StepResult:
    """Grade how soon a released task began to stop; ``None``: it has not."""
    if stop_seconds is None:
        observed = f"The task was still running {waited_seconds:.0f} s after it was unlocked."
        return StepResult("release", Grade.FAIL, observed, f"Deployments would hang. {_REPORT}")
    observed = f"ECS began stopping the task {max(stop_seconds, 0):.0f} s after it was unlocked."
    if stop_seconds <= PROMPT_SECONDS:
        return StepResult("release", Grade.OK, observed)
    follows = "This delay applies to every node, so allow for it in deployment.node_minutes."
    return StepResult("release", Grade.WARN, observed, follows)


def overlap(old: Task, new: Task) -> StepResult:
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


def changed_both_ways(statuses: Iterable[str]) -> bool:
    """Whether a container's successive health statuses include a failure and a recovery."""
    known = (status for status in statuses if status in ("HEALTHY", "UNHEALTHY"))
    return len(list(groupby(known))) > 2


def readiness(task: Task, statuses: Sequence[str]) -> StepResult:
    """Grade what ECS reported for a non-essential container whose health check alternates."""
    if disturbed := _disturbance("ready", [task]):
        return disturbed
    if not task.runs:
        observed = f"ECS stopped a task with a failing non-essential container: {task.stop_reason}"
    elif changed_both_ways(statuses):
        observed = "ECS reported a non-essential container's failure and recovery."
        return StepResult("ready", Grade.OK, observed)
    else:
        reported = ", then ".join(status for status, _ in groupby(statuses))
        observed = f"ECS didn't track a non-essential container's health. It reported {reported}."
    follows = (
        "Don't rely on a preset that adds a `ready` container (Valkey, Redis, MongoDB or Kafka), "
        "and please send us the report."
    )
    return StepResult("ready", Grade.WARN, observed, follows)


def rollback(task: Task, refusal: str, seconds: float, *, deregistered: bool) -> StepResult:
    """Grade ECS's own rollback. ``task``: the old one, after the rollback and without its lock.
    ``seconds``: from the request until a poll first showed the old revision again."""
    name = "deregistered" if deregistered else "rollback"
    what = "ECS's rollback to a deregistered revision" if deregistered else "ECS's rollback"
    if disturbed := _disturbance(name, [task]):
        return disturbed
    follows = "A rollback may therefore also restart the unchanged nodes, one at a time."
    if task.runs and not refusal:
        if seconds <= ROLLBACK_SECONDS:
            return StepResult(name, Grade.OK, f"{what} took {seconds:.0f} s and kept the old task.")
        observed = f"{what} took {seconds:.0f} s, but the guard waits {ROLLBACK_SECONDS:.0f} s."
        return StepResult(name, Grade.WARN, observed, follows)
    observed = f"{what} failed: {refusal}." if refusal else f"{what} replaced the old task."
    if deregistered:
        follows += " Keep old revisions registered; in Terraform, set skip_destroy."
    return StepResult(name, Grade.WARN, observed, follows)


def deletion(task: Task, refusal: str, waited_seconds: float) -> StepResult:
    """Grade the deletion of a service whose task is locked."""
    follows = "Uninstall the guard before you delete its services."
    if refusal:
        observed = f"ECS refused to delete the service while its task was locked: {refusal}."
        return StepResult("deletion", Grade.WARN, observed, follows)
    if task.runs:
        observed = f"The locked task was still running {waited_seconds:.0f} s after the deletion."
        return StepResult("deletion", Grade.WARN, observed, follows)
    observed = "ECS deleted the service and stopped its locked task."
    return StepResult(
        "deletion", Grade.OK, observed, "Locks don't prevent a service from being deleted."
    )


def most_down(before: Observation, after: Observation) -> int:
    """Count the most nodes that were down together between two observations.

    A node is down from when its task begins to stop until another has started. So the count can
    rise only at such a beginning, and no poll needs to have seen it.
    """
    most = 0
    for task in _tasks_since(before, after):
        if task.stopping is not None:
            up = {other.service for other in after.tasks if other.is_up_at(task.stopping)}
            most = max(most, len(after.services) - len(up))
    return most


def installation(before: Observation, after: Observation, locks: int) -> StepResult:
    """Grade ``install``. ``locks``: how many tasks ECS calls protected afterwards."""
    return _locks_without_restart("install", before, after, locks, len(after.services))


def uninstallation(before: Observation, after: Observation, locks: int) -> StepResult:
    """Grade ``uninstall``. ``locks``: how many tasks ECS calls protected afterwards."""
    return _locks_without_restart("uninstall", before, after, locks, 0)


def _locks_without_restart(
    name: str, before: Observation, after: Observation, locks: int, wanted: int
) -> StepResult:
    stopped = [task for task in _tasks_since(before, after) if task.stopping is not None]
    observed = f"{locks} of {len(after.services)} tasks are locked, and {len(stopped)} restarted."
    if locks == wanted and not stopped:
        return StepResult(name, Grade.OK, observed)
    return _failure(name, observed, before, after)


def good_version(before: Observation, after: Observation) -> StepResult:
    """Grade the guarded deployment of a good version."""
    name = "good version"
    if (down := most_down(before, after)) > 1:
        return _failure(name, f"{down} nodes were down at the same time.", before, after)
    if not after.rests_on(Version.GOOD):
        observed = f"The good version hadn't reached every node after {after.at - before.at:.0f} s."
        return _unfinished(name, observed, before, after)
    return StepResult(name, Grade.OK, "The good version reached every node, one node at a time.")


def bad_version(before: Observation, after: Observation) -> StepResult:
    """Grade the guarded deployment of a version that exits at its start."""
    name = "bad version"
    if (down := most_down(before, after)) > 1:
        return _failure(name, f"{down} nodes were down at the same time.", before, after)
    if (reached := len(after.reached_by(Version.BAD))) != 1:
        observed = f"The bad version reached {reached} nodes instead of one."
        return (_failure if reached else _unfinished)(name, observed, before, after)
    if not after.rests_on(Version.GOOD):
        observed = f"The bad version was not rolled back within {after.at - before.at:.0f} s."
        return _unfinished(name, observed, before, after)
    return StepResult(name, Grade.OK, "The bad version reached one node and was rolled back.")


def messages(titles: Collection[str]) -> StepResult:
    """Grade the messages that a subscriber of the guard's topic has received."""
    if missing := [f'"{title}"' for title in (DEPLOYED, ROLLED_BACK) if title not in titles]:
        observed = f"No notification arrived for {and_list(missing)}."
        return StepResult("messages", Grade.FAIL, observed, _REPORT)
    observed = f'The "{DEPLOYED}" and "{ROLLED_BACK}" notifications arrived.'
    return StepResult("messages", Grade.OK, observed)


def unguarded(before: Observation, after: Observation) -> StepResult:
    """Grade the control: without a guard, the same deployment must do harm."""
    if (down := most_down(before, after)) > 1:
        observed = f"Without the guard, {down} nodes were down at the same time."
        return StepResult("unguarded", Grade.OK, observed)
    observed = "Even without the guard, no two nodes were down at the same time."
    return StepResult("unguarded", Grade.UNKNOWN, observed, RUN_AGAIN)


def _tasks_since(before: Observation, after: Observation) -> list[Task]:
    earlier = {task.arn for task in before.tasks if task.stopping is not None}
    return [task for task in after.tasks if task.arn not in earlier]


def unless_disturbed(step: StepResult, before: Observation, after: Observation) -> StepResult:
    """Make a step inconclusive if something other than a deployment stopped a task meanwhile."""
    if disturbed := _disturbance(step.name, _tasks_since(before, after)):
        return StepResult(
            step.name, Grade.UNKNOWN, f"{step.observed} {disturbed.observed}", RUN_AGAIN
        )
    return step


def _failure(name: str, observed: str, before: Observation, after: Observation) -> StepResult:
    return unless_disturbed(StepResult(name, Grade.FAIL, observed, _REPORT), before, after)


def _unfinished(name: str, observed: str, before: Observation, after: Observation) -> StepResult:
    """Fail a deployment that didn't finish, unless ECS lacked the capacity to finish it."""
    if any(service.lacked_capacity >= before.at for service in after.services):
        return StepResult(name, Grade.UNKNOWN, f"{observed} ECS couldn't place a task.", RUN_AGAIN)
    return _failure(name, observed, before, after)


def _disturbance(name: str, tasks: Iterable[Task]) -> StepResult | None:
    """Report a sound task that no deployment has stopped, as after a failure of its host."""
    for task in tasks:
        if task.version is not Version.BAD and task.stop_code not in _BY_A_DEPLOYMENT:
            observed = f"A task stopped unexpectedly: {task.stop_code} ({task.stop_reason})."
            return StepResult(name, Grade.UNKNOWN, observed, RUN_AGAIN)
    return None
