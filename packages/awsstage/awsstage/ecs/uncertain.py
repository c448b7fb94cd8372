"""What AWS does not document, or in two ways. A program that must be right on AWS is right under
every one of these settings; a test can change them at any time.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

Protected = Literal["wait", "leave", "end"]
Survivor = Literal["serving", "completed"]
Back = Literal["ask-move-end", "move-ask-end", "move-end-ask"]
Released = Literal["at-once", "late"]
RollingHooks = Literal["none", "pre-scale-up", "all"]


@dataclass
class Uncertain:
    """The first of each two is the default.

    ``protected``: tasks under scale-in protection when their revision ends. The deployment waits
    for them, or succeeds and leaves them until their protection ends, or ends them.

    ``rollback``: the order in which a rollback asks the hooks, moves the traffic, and ends the
    tasks of the revision that failed.

    ``guards_rollback``: a rollback asks the hooks of TEST_TRAFFIC_SHIFT too, or only those of
    PRODUCTION_TRAFFIC_SHIFT.

    ``protects_in_rollback``: ``protected`` holds for the tasks that a rollback ends too, or they
    are ended whatever it says.

    ``codedeploy_protects``: protected tasks of the newest task set stay when it is deleted, as in a
    rollback by CodeDeploy, or they are ended.

    ``survivor``: if a deployment begins during another one, the revision that is left to go back to
    is the one that has most of the production traffic, or the last that was deployed successfully.

    ``asks_before_shift``: at a traffic shift, hooks are asked before the weights move, or after.

    ``stops_in_clean_up``: StopServiceDeployment is refused once the old tasks end, or rolls back
    even then, with new tasks.

    ``asks_lambda_again``: while Lambda itself is unavailable, a hook fails, or is asked again until
    its time is over.

    ``alarms_wait_for_hooks``: an alarm rolls back at once, or only when no hook is being asked.

    ``breaks_circuit``: the circuit breaker works for these deployments too, or for rolling ones
    alone.

    ``bakes_for_alarms``: a bake time of 0 minutes is none, or with alarms on it is one that ECS
    computes from them.

    ``limits_clean_up``: the old tasks have as long as their protection lasts, or a deployment that
    is still waiting for them after 24 hours rolls back.

    ``takes_abort``: the stop type ABORT is refused, or leaves everything as it is.

    ``names_deployment``: CreateService and UpdateService answer with ``currentServiceDeployment``,
    or without.

    ``shows_hook_details``: what is described has the ``hookDetails`` that were given, or not.

    ``keeps_execution_id``: a hook that returned IN_PROGRESS is asked again with the same
    ``executionId``, or with another one.

    ``shows_pre_production``: ``lifecycleStage`` can be PRE_PRODUCTION_TRAFFIC_SHIFT, or says
    PRODUCTION_TRAFFIC_SHIFT then, because its documented values lack the other.

    ``revises_task_sets``: CodeDeploy's task set becomes a service revision when ECS takes the
    service over. Or it stays a task set, the deployment that replaces it names no revision before
    it, and while the service is CodeDeploy's, ECS refuses to list deployments.

    ``tells_failed_hooks``: EventBridge hears of a function that returned FAILED, or not.

    ``resets_weights``: a deployment that rolls back shows the weights as they are, or still those
    that it had asked for before.

    ``protects_draining``: a protected task stays on a draining instance, as the guide says of
    Managed Instances alone. Or it is replaced like any other.

    ``protects_deleted``: deleting a service stops its protected tasks too. Or the service stays
    DRAINING until their protection ends.

    The rest are for the strategy ROLLING alone.

    ``stops_released``: the scheduler stops a surplus task as soon as its protection ends, or five
    minutes later.

    ``counts_stopping``: a stopping task that is still protected counts towards
    ``DEPLOYMENT_BLOCKED`` until it has stopped, or not.

    ``protects_outdated``: a task that a deployment is to replace can be protected, also for longer.
    Or ECS refuses both with ``DEPLOYMENT_BLOCKED``, and its protection runs out. The guide names
    that error where it speaks of protected tasks that hold a deployment up. In
    https://github.com/vals-ai/Valkyrie/pull/833 a busy task's protection expired in a deployment.

    ``rolling_hooks``: no lifecycle hook is invoked; or those of PRE_SCALE_UP, before the first new
    task; or also those of the later stages, after the last old task.

    ``superseded``: the protected tasks of an unfinished deployment that a second one supersedes.
    The second succeeds and leaves them until their protection ends, or waits for them, or (against
    the guide) stops them like any other. While they run they count towards ``maximumPercent``.

    ``rollback_keeps_tasks``: the old deployment is PRIMARY again, and keeps its tasks and digests
    (AWS's account in aws/copilot-cli issue 4838). Or a rollback is a new deployment, which resolves
    the tags anew, and replaces the old revision's tasks too.
    """

    protected: Protected = "wait"
    rollback: Back = "ask-move-end"
    guards_rollback: bool = True
    protects_in_rollback: bool = True
    survivor: Survivor = "serving"
    asks_before_shift: bool = True
    stops_in_clean_up: bool = False
    asks_lambda_again: bool = False
    alarms_wait_for_hooks: bool = False
    breaks_circuit: bool = True
    bakes_for_alarms: bool = False
    limits_clean_up: bool = False
    takes_abort: bool = False
    names_deployment: bool = True
    shows_hook_details: bool = True
    keeps_execution_id: bool = True
    shows_pre_production: bool = True
    revises_task_sets: bool = True
    tells_failed_hooks: bool = True
    resets_weights: bool = True
    codedeploy_protects: bool = True
    stops_released: Released = "at-once"
    counts_stopping: bool = True
    rolling_hooks: RollingHooks = "none"
    superseded: Protected = "leave"
    rollback_keeps_tasks: bool = True
    protects_outdated: bool = True
    protects_draining: bool = True
    protects_deleted: bool = False
