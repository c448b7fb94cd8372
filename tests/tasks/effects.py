"""What each task changes: for every case the calls that change something.

``EFFECTS`` is the table; whoever changes a task changes its row. Calls that only read are left out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from quorumshift.domain.rollout.rollout import Progress
from tests.sample import EXECUTION
from tests.tasks.aws import MemoryAws
from tests.tasks.deploy_scenarios import (
    another_image,
    building,
    built,
    created,
    ended,
    failed,
    failed_while_creating,
    foreign_image,
    rolled_back,
    rolling_back,
    scaling,
    state_of,
    stopped_with_green_votes,
    unanswered,
    votes_move,
    with_outcome,
)
from tests.tasks.handover_scenarios import (
    ASKED,
    HOOK,
    dead_deployment,
    dead_handover,
    dead_hook,
    handover_until,
    one_lost,
    task_missing,
    task_replaced,
    votes_are_back,
    votes_do_not_follow,
    votes_follow_tasks,
    way_back_waits,
)

Handler = Callable[[dict[str, Any], object], dict[str, Any]]
Scenario = Callable[[MemoryAws], dict[str, Any]]
"""Sets up the service and returns the event. What it changes itself does not count."""

_READS = ("describe_", "get_", "list_", "batch_get_")


def effects(aws: MemoryAws, since: dict[str, int], said: str) -> list[str]:
    """``service.operation``, with a message's subject or the answer to a hook, and ``print`` for
    each line that goes to the function's log."""
    found = [
        f"{service}.{name} {given.get('Subject') or given.get('status') or ''}".rstrip()
        for service, api in aws.apis.items()
        for name, given in api.calls[since.get(service, 0) :]
        if not name.startswith(_READS) and name != "create_log_stream"
    ]
    return sorted(found) + ["print"] * len(said.splitlines())


_ANSWER = "codedeploy.put_lifecycle_event_hook_execution_status"
_YES = [f"{_ANSWER} Succeeded", "logs.put_log_events", "print"]
_NO = [f"{_ANSWER} Failed", *_YES[1:]]
_STOPPED = "codedeploy.stop_deployment"


def _locks(tasks: int) -> list[str]:
    return ["ecs.tag_resource"] * tasks + ["ecs.update_task_protection"]


EFFECTS: dict[str, tuple[str, Scenario, list[str]]] = {
    "a request": ("validate_request", lambda _: {"input": {}, "execution": EXECUTION}, []),
    "another deployment is in the way": (
        "make_room",
        created,
        [_STOPPED, "logs.put_log_events"],
    ),
    "a build": ("start_build", building, ["codebuild.start_build"]),
    "a poll of the build": ("poll_build", built, []),
    "another image": (
        "register_task_definition",
        another_image,
        ["ecs.register_task_definition"],
    ),
    "an image from elsewhere": (
        "register_task_definition",
        foreign_image,
        ["raises InvalidRequest"],
    ),
    "a healthy cluster": ("verify_raft", lambda _: state_of(), []),
    "a deployment": ("create_deployment", lambda _: state_of(), ["codedeploy.create_deployment"]),
    "a deployment while votes are moved": (
        "create_deployment",
        votes_move,
        ["raises DeploymentActive"],
    ),
    "a deployment of a service that scales": (
        "create_deployment",
        scaling,
        [
            "application-autoscaling.register_scalable_target",
            "application-autoscaling.tag_resource",
            "codedeploy.create_deployment",
        ],
    ),
    "the deployment has started": (
        "notify_started",
        lambda _: state_of(),
        ["sns.publish sample: started"],
    ),
    "a poll": ("poll_deployment", lambda _: state_of(), ["print"]),
    "a poll without an answer": ("poll_deployment", unanswered, ["print"]),
    "the deployment has succeeded": (
        "verify_outcome",
        lambda aws: ended(aws, Progress.SUCCEEDED),
        _locks(1),
    ),
    "people are told of the success": (
        "notify_succeeded",
        lambda _: with_outcome("sample: deployed"),
        ["sns.publish sample: deployed"],
    ),
    "the deployment is stopped": ("stop_deployment", created, [_STOPPED]),
    "a rollback starts": (
        "notify_rolling_back",
        rolling_back,
        ["sns.publish sample: rolling back (StoppedByRequest)"],
    ),
    "a poll of the rollback": (
        "poll_rollback",
        stopped_with_green_votes,
        ["stepfunctions.start_execution"],
    ),
    "the rollback has ended": ("verify_rollback", rolled_back, _locks(1)),
    "people are told of the rollback": (
        "notify_rolled_back",
        lambda _: with_outcome("sample: rolled back (CheckFailed)"),
        ["sns.publish sample: rolled back (CheckFailed)"],
    ),
    "the request has failed": (
        "notify_failed",
        failed,
        [_STOPPED, *_locks(3), "sns.publish sample: failed (States.Timeout)"],
    ),
    "the request has failed, and its deployment appears later": (
        "notify_failed",
        failed_while_creating,
        [_STOPPED, *_locks(3), "sns.publish sample: failed (States.Timeout)"],
    ),
    "an observation": ("observe", lambda _: dict(ASKED), []),
    "a quorum that is not lost": ("recover", lambda _: {}, ["print"]),
    "a plan": ("plan", lambda aws: handover_until(aws, "step"), []),
    "votes cannot be handed back": (
        "plan",
        way_back_waits,
        ["sns.publish sample: handing the votes back is blocked"],
    ),
    "a step": ("act", lambda aws: handover_until(aws, "step"), _locks(3)),
    "green has the votes": (
        "answer_succeeded",
        lambda aws: handover_until(aws, "done"),
        [*_YES],
    ),
    "green has the votes, and ECS waits": (
        "answer_succeeded",
        lambda aws: handover_until(aws, "done", lifecycleEventHookExecutionId="returned"),
        [*_YES[1:]],
    ),
    "green does not get the votes": (
        "conclude",
        lambda _: {**ASKED, "failure": {"Error": "Died", "Cause": "so"}},
        _NO,
    ),
    "blue has the votes again": ("conclude", votes_are_back, [*_locks(1), "print"]),
    "the votes follow the tasks again": ("conclude", votes_follow_tasks, _locks(2)),
    "the votes do not follow the tasks": (
        "conclude",
        votes_do_not_follow,
        ["sns.publish sample: the Raft cluster is not healthy"],
    ),
    "a task was replaced": (
        "reconcile",
        task_replaced,
        ["stepfunctions.start_execution", "print"],
    ),
    "a task is missing": (
        "reconcile",
        task_missing,
        ["sns.publish sample: the Raft cluster is not healthy", "print"],
    ),
    "an execution was stopped": (
        "watchdog",
        lambda aws: dead_deployment(aws, "ABORTED"),
        [
            _STOPPED,
            *_locks(3),
            "sns.publish sample: failed (ABORTED)",
            "stepfunctions.start_execution",
        ],
    ),
    "an execution has failed and left its deployment": (
        "watchdog",
        lambda aws: dead_deployment(aws, "FAILED"),
        [_STOPPED, *_locks(3), "sns.publish sample: cleaned up", "stepfunctions.start_execution"],
    ),
    "a handover was stopped": (
        "watchdog",
        lambda aws: dead_handover(aws, "ABORTED"),
        ["sns.publish sample: handover resumed", "stepfunctions.redrive_execution"],
    ),
    "a handover has failed": (
        "watchdog",
        lambda aws: dead_handover(aws, "FAILED"),
        _NO,
    ),
    "a hook has crashed": ("watchdog", dead_hook, _NO),
    "before green is created": (
        "hooks.before_install",
        lambda _: HOOK,
        [_YES[0], *_locks(2), *_YES[1:]],
    ),
    "a green task is missing": ("hooks.after_install", one_lost, _NO),
    "before traffic shifts": ("hooks.before_allow_traffic", lambda _: HOOK, _YES),
    "the traffic has shifted": (
        "hooks.after_allow_traffic",
        lambda _: HOOK,
        ["stepfunctions.start_execution"],
    ),
}
"""Name → task, scenario, effects: by service and name, then printed lines, and what is raised."""
