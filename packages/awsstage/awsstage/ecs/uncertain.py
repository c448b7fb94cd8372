"""Settings for ECS behaviour that AWS doesn't document, or documents inconsistently.

To be safe on AWS, a program must work under every setting. A test can change them at any time.
"""

from dataclasses import dataclass
from typing import Literal

ProtectedTaskPolicy = Literal["wait", "leave", "end"]
SurvivorPolicy = Literal["serving", "completed"]
RollbackOrder = Literal["ask-move-end", "move-ask-end", "move-end-ask"]
ReleaseTiming = Literal["at-once", "late"]
RollingHooks = Literal["none", "pre-scale-up", "all"]


@dataclass
class Uncertain:
    """Selects how the simulator behaves in each uncertain case.

    ``protected``: what a deployment does with protected tasks when it removes their revision. It
    waits for them (``wait``), succeeds and leaves them running until their protection ends
    (``leave``), or stops them (``end``).

    ``rollback``: the order in which a rollback invokes the hooks (``ask``), shifts the traffic
    (``move``) and stops the failed revision's tasks (``end``).

    ``guards_rollback``: whether a rollback invokes the TEST_TRAFFIC_SHIFT hooks as well as the
    PRODUCTION_TRAFFIC_SHIFT hooks.

    ``protects_in_rollback``: whether ``protected`` also applies in a rollback. If not, a rollback
    always stops protected tasks.

    ``codedeploy_protects``: whether the newest task set's protected tasks keep running when the
    task set is deleted, as in a CodeDeploy rollback.

    ``deploys_from_zero``, ``codedeploy_from_zero``: whether ECS's blue/green deployments, or
    CodeDeploy's, proceed while the serving revision has no healthy task. If not, they fail.

    ``survivor``: the revision that's kept for a rollback when a deployment begins during another.
    It's the one with the most production traffic (``serving``), or the last one that was deployed
    successfully (``completed``).

    ``asks_before_shift``: whether a traffic shift's hooks run before the weights change, not after.

    ``stops_in_clean_up``: whether StopServiceDeployment still rolls back, using new tasks, once the
    old tasks are being stopped. If not, the call is rejected.

    ``asks_lambda_again``: whether a hook is retried until its timeout while the Lambda service is
    unavailable. If not, the hook fails.

    ``alarms_wait_for_hooks``: whether an alarm's rollback waits until no hook is running.

    ``breaks_circuit``: whether the circuit breaker also applies to strategies other than ROLLING.

    ``bakes_for_alarms``: whether ECS computes a bake time from the alarms if the configured one is
    0 minutes.

    ``limits_clean_up``: whether a deployment rolls back after waiting 24 hours for the old tasks to
    stop. If not, it waits for as long as they're protected.

    ``takes_abort``: whether ECS accepts the ABORT stop type, which leaves everything as it is.

    ``names_deployment``: whether CreateService and UpdateService return
    ``currentServiceDeployment``.

    ``shows_hook_details``: whether API responses include the configured ``hookDetails``.

    ``keeps_execution_id``: whether a hook that returned IN_PROGRESS is invoked again with the same
    ``executionId``.

    ``shows_pre_production``: whether ``lifecycleStage`` can be PRE_PRODUCTION_TRAFFIC_SHIFT, which
    isn't among its documented values. If not, that stage appears as PRODUCTION_TRAFFIC_SHIFT.

    ``revises_task_sets``: whether CodeDeploy's task set becomes a service revision when ECS takes
    the service over. If not, the deployment that replaces it lists no source revision, and ECS
    refuses to list a service's deployments while CodeDeploy controls it.

    ``tells_failed_hooks``: whether EventBridge gets an event when a hook's function returns FAILED.

    ``resets_weights``: whether a deployment that rolls back reports the current traffic weights. If
    not, it keeps reporting those that it had requested before the rollback.

    ``protects_draining``: whether a protected task stays on a draining instance, which the guide
    states only for Managed Instances. If not, it's replaced like any other task.

    ``protects_deleted``: whether a deleted service stays DRAINING until its tasks' protection ends.
    If not, deleting the service stops them.

    The remaining settings apply only to the ROLLING strategy.

    ``stops_released``: the scheduler stops a surplus task as soon as its protection ends
    (``at-once``), or five minutes later (``late``).

    ``counts_stopping``: whether a stopping task that's still protected counts towards
    ``DEPLOYMENT_BLOCKED`` until it has stopped.

    ``protects_outdated``: whether protection can be set or renewed on a task that a deployment is
    waiting to replace. If not, both fail with ``DEPLOYMENT_BLOCKED`` and the protection expires.
    The guide mentions that error where it describes protected tasks that delay a deployment. In
    https://github.com/vals-ai/Valkyrie/pull/833 a busy task's protection expired in a deployment.

    ``rolling_hooks``: which lifecycle hooks run. The choices are ``none``, ``pre-scale-up`` (before
    the first new task starts) and ``all`` (also the later stages, after the last old task stops).

    ``superseded``: what a deployment does with the protected tasks of an unfinished deployment that
    it supersedes. The choices are those of ``protected``, though ``end`` contradicts the guide.
    While the tasks run, they count towards ``maximumPercent``.

    ``rollback_keeps_tasks``: whether a rollback makes the old deployment PRIMARY again, with its
    tasks and digests (as AWS describes in aws/copilot-cli issue 4838). If not, a rollback is a new
    deployment, which resolves the image tags again and replaces the old revision's tasks too.
    """

    protected: ProtectedTaskPolicy = "wait"
    rollback: RollbackOrder = "ask-move-end"
    guards_rollback: bool = True
    protects_in_rollback: bool = True
    survivor: SurvivorPolicy = "serving"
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
    deploys_from_zero: bool = True
    codedeploy_from_zero: bool = True
    stops_released: ReleaseTiming = "at-once"
    counts_stopping: bool = True
    rolling_hooks: RollingHooks = "none"
    superseded: ProtectedTaskPolicy = "leave"
    rollback_keeps_tasks: bool = True
    protects_outdated: bool = True
    protects_draining: bool = True
    protects_deleted: bool = False
