"""Behaviours of ECS and CodeDeploy that AWS documents ambiguously or not at all, and that
``quorumshift probe`` tests in an account.

Each question has the same name as the setting that controls that behaviour in the simulated AWS
account (``rehearse --uncertain NAME=VALUE``).
"""

from dataclasses import dataclass, field

from quorumshift.domain.serialization import INLINE


@dataclass(frozen=True, slots=True)
class Meaning:
    """One possible result of a probe.

    ``value``: the answer's name.
    ``means``: what this answer means for the cluster.
    """

    value: str
    means: str


@dataclass(frozen=True, slots=True)
class Question:
    """An undocumented AWS behaviour that a probe can test.

    ``name``: the argument to pass to ``quorumshift probe``.
    ``asks``: the text of the question.
    ``matters``: why the answer matters.
    ``answers``: the possible answers, with the expected one first.
    """

    name: str
    asks: str
    matters: str
    answers: tuple[Meaning, ...]

    def explain_answer(self, value: str) -> str:
        """Return what an answer means for the cluster, or an empty string if it isn't listed."""
        return next((answer.means for answer in self.answers if answer.value == value), "")


_UNSAFE_ENGINE_ADVICE = (
    'don\'t use engine = "ecs" in production. Any rollback after votes have moved, including one '
    "that an alarm triggers, could lose the quorum, and no setting prevents that (see "
    "docs/blue-green/engines.md#when-a-rollback-can-lose-the-quorum)."
)
CODEDEPLOY_PROTECTS = Question(
    "codedeploy_protects",
    "When CodeDeploy rolls back a deployment, does a new task with scale-in protection keep "
    "running?",
    "quorumshift locks voters with scale-in protection. During a CodeDeploy rollback, nothing "
    "else keeps the new voters running.",
    (
        Meaning("true", "Locked tasks keep running during a rollback."),
        Meaning(
            "false",
            'Don\'t use engine = "codedeploy" in production, because any rollback after votes '
            "have moved could lose the quorum. Run `quorumshift probe guards_rollback` to see "
            'whether engine = "ecs" is safe.',
        ),
    ),
)
PROTECTED = Question(
    "protected",
    "If an old task still has scale-in protection after the traffic shift, does the deployment "
    "wait for the task, leave it running, or stop it?",
    "quorumshift locks voters with scale-in protection, which keeps them running if a handover "
    "is interrupted.",
    (
        Meaning("wait", "Locks work. The deployment finishes once the old tasks are unlocked."),
        Meaning(
            "leave",
            "Locks work. Old tasks may keep running for a while after the deployment finishes.",
        ),
        Meaning(
            "end",
            "ECS ignores the locks. This is safe on its own, because the votes move before the "
            "old tasks stop. Run `quorumshift probe rollback` next. If the result is "
            f"move-end-ask, {_UNSAFE_ENGINE_ADVICE}",
        ),
    ),
)
ROLLBACK = Question(
    "rollback",
    "If a deployment is stopped after all traffic has shifted, in which order does ECS call the "
    "hooks (ask), shift the traffic back (move), and stop the new tasks (end)?",
    "The new tasks may already be voters. quorumshift's hook pauses the rollback until the votes "
    "are back on the old tasks.",
    (
        Meaning(
            "ask-move-end",
            "The new tasks keep running until quorumshift's hook has moved the votes back.",
        ),
        Meaning(
            "move-ask-end",
            "Traffic returns to the old tasks immediately, and the new tasks keep running until "
            "the votes have moved back.",
        ),
        Meaning(
            "move-end-ask",
            "ECS calls the hook too late, so only locks keep the new voters running. Run "
            f"`quorumshift probe protected` next. If the result is end, {_UNSAFE_ENGINE_ADVICE}",
        ),
    ),
)
GUARDS = Question(
    "guards_rollback",
    "When a service with a test listener rule rolls back, does ECS call the TEST_TRAFFIC_SHIFT "
    "hook and keep the new tasks running while the hook is pending?",
    "This is quorumshift's only hook during a rollback. It pauses the rollback until the votes "
    "are back on the old tasks.",
    (
        Meaning(
            "true", "The new tasks keep running until quorumshift's hook has moved the votes back."
        ),
        Meaning(
            "false",
            "Only locks keep the new voters running. Run `quorumshift probe "
            f"protects_in_rollback` next. If the result is false, {_UNSAFE_ENGINE_ADVICE}",
        ),
    ),
)
PROTECTS = Question(
    "protects_in_rollback",
    "When ECS rolls back a deployment, does a new task with scale-in protection keep running?",
    "quorumshift locks voters with scale-in protection, which keeps the new voters running if "
    "its hook can't pause the rollback.",
    (
        Meaning("true", "Locked tasks keep running during a rollback."),
        Meaning(
            "false",
            "Only quorumshift's hook keeps the new voters running. Run `quorumshift probe "
            f"guards_rollback` next. If the result is false, {_UNSAFE_ENGINE_ADVICE}",
        ),
    ),
)
ALARMS = Question(
    "alarms_wait_for_hooks",
    "If a deployment alarm fires while a hook is pending, does ECS wait for the hook before it "
    "rolls back?",
    "quorumshift's last hook stays pending for several minutes while the votes move.",
    (
        Meaning("false", "The rollback starts immediately, and the handover is reversed."),
        Meaning(
            "true",
            "ECS doesn't react until the handover finishes. However, `deploy` also monitors the "
            "alarms, and stops the deployment sooner.",
        ),
    ),
)
BAKE = Question(
    "bakes_for_alarms",
    "With `[alarms]` enabled and a bake time of 0 minutes, does the deployment still wait in the "
    "BAKE_TIME stage?",
    "An alarm can still trigger a rollback during this stage, after the votes have moved.",
    (
        Meaning("false", "The deployment can't roll back once the votes have moved."),
        Meaning(
            "true",
            "The effect is the same as setting `bake_minutes`. If the deployment rolls back, "
            "quorumshift's hooks move the votes back too.",
        ),
    ),
)
SURVIVOR = Question(
    "survivor",
    "If a second deployment starts after the first has shifted all traffic, which tasks does ECS "
    "keep?",
    "The first deployment may have moved votes. quorumshift's RECONCILE_SERVICE hook moves all "
    "votes to the tasks that ECS keeps, before the others stop.",
    (
        Meaning(
            "serving",
            "ECS keeps the tasks that are serving traffic, so few votes have to move, if any.",
        ),
        Meaning(
            "completed",
            "ECS keeps the tasks from before the first deployment, so all votes may have to move.",
        ),
    ),
)
LATE_STOP = Question(
    "stops_in_clean_up",
    "Can a deployment still be stopped once ECS has begun stopping the old tasks?",
    "By then the new tasks have all the votes, and the old tasks may be gone.",
    (
        Meaning("false", "ECS rejects the request, because it's too late to stop the deployment."),
        Meaning(
            "true",
            "ECS starts tasks with the old revision, and quorumshift's hooks move the votes to "
            "them, as in any rollback.",
        ),
    ),
)
DETAILS = Question(
    "shows_hook_details",
    "Does ECS return a hook's `hookDetails` when you describe the service and its deployment?",
    "quorumshift stores a marker there, so that a retried step can find the deployment that it "
    "started.",
    (
        Meaning(
            "true",
            "quorumshift can read its marker immediately, and preserves the `hookDetails` of your "
            "own hooks.",
        ),
        Meaning(
            "false",
            "The marker isn't available until ECS calls quorumshift's first hook. Don't set "
            "`hookDetails` on your own hooks: quorumshift can't read them, so its deployments "
            "would remove them.",
        ),
    ),
)
ORDER = Question(
    "asks_before_shift",
    "Does ECS call the traffic shift hooks before it shifts traffic to the new tasks?",
    "This affects only your own hooks. quorumshift's checks run one stage earlier.",
    (
        Meaning("true", "The new tasks get no traffic until the hook succeeds."),
        Meaning(
            "false",
            "Traffic shifts before the hook runs, so run your own checks at "
            "PRE_PRODUCTION_TRAFFIC_SHIFT.",
        ),
    ),
)
_FROM_ZERO_MATTERS = (
    "If every task is gone and the serving revision can't start, `deploy --allow-degraded` has to "
    "start another revision."
)
_FROM_ZERO_ANSWERS = (
    Meaning("true", "You can deploy a fix while no task is running."),
    Meaning(
        "false",
        "The quorum is not at risk. But after losing every task, you have to get the serving "
        "revision to start again, or restore a snapshot into a new service.",
    ),
)
CODEDEPLOY_FROM_ZERO = Question(
    "codedeploy_from_zero",
    "Does CodeDeploy finish a deployment while the old revision has no running task?",
    _FROM_ZERO_MATTERS,
    _FROM_ZERO_ANSWERS,
)
FROM_ZERO = Question(
    "deploys_from_zero",
    "Does ECS finish a blue/green deployment while the old revision has no running task?",
    _FROM_ZERO_MATTERS,
    _FROM_ZERO_ANSWERS,
)
SUPERSEDED = Question(
    "superseded",
    "If a second rolling deployment starts while a task from the first has scale-in protection, "
    "does ECS leave that task running, wait for it, or stop it?",
    "The task may already be a voter, and only its lock keeps it running.",
    (
        Meaning(
            "leave", "Locks work, but ECS may report success before the last node is replaced."
        ),
        Meaning("wait", "Locks work. The second deployment finishes once the tasks are unlocked."),
        Meaning(
            "end",
            "ECS ignores the locks, contrary to its documentation. A second deployment or a "
            'rollback could stop every new voter at once, so don\'t use engine = "rolling" in '
            "production.",
        ),
    ),
)
PROTECTS_OUTDATED = Question(
    "protects_outdated",
    "Can a task's scale-in protection be renewed while a rolling deployment is waiting for that "
    "task?",
    "While a deployment is held, the old tasks keep running only until their locks expire.",
    (
        Meaning("true", "A deployment can be held for as long as you need."),
        Meaning(
            "false",
            "A deployment can be held only until the locks expire, at most 48 hours after their "
            "last renewal. The guard needs to roll back before then, so don't set "
            "deployment.roll_back_others = false.",
        ),
    ),
)
STOPS_RELEASED = Question(
    "stops_released",
    "During a rolling deployment, does ECS stop a task within a minute after its scale-in "
    "protection is removed?",
    "This delay applies to every node in a rolling deployment.",
    (
        Meaning("at-once", "ECS adds less than a minute per node."),
        Meaning(
            "late",
            "The quorum is not at risk. Increase deployment.node_minutes by the measured delay, "
            "and deployment.deadline_minutes by that delay times the number of nodes.",
        ),
    ),
)
COUNTS_STOPPING = Question(
    "counts_stopping",
    "Does a protected task that is stopping still count toward the limit on protected tasks?",
    "ECS protects at most desiredCount tasks, and a failed voter's replacement needs a lock too.",
    (
        Meaning("true", "The replacement may stay unlocked until the old task has stopped."),
        Meaning("false", "The replacement can be locked immediately."),
    ),
)
KEEPS_TASKS = Question(
    "rollback_keeps_tasks",
    "When ECS rolls back a rolling deployment, does it keep the old tasks that are still running?",
    "Any voters that ECS replaces during a rollback also have to be replaced one at a time.",
    (
        Meaning("true", "A rollback replaces only the new nodes."),
        Meaning("false", "A rollback replaces every node, and takes as long as a deployment."),
    ),
)
ROLLING_HOOKS = Question(
    "rolling_hooks",
    "At which stages of a rolling deployment does ECS invoke lifecycle hooks?",
    "This affects only your own hooks. quorumshift uses none in rolling deployments.",
    (
        Meaning(
            "none",
            "Convert each of your hooks to a [[checks]] entry (see docs/guides/checks.md).",
        ),
        Meaning(
            "pre-scale-up", "Only the PRE_SCALE_UP hook runs, before the first new task starts."
        ),
        Meaning(
            "all",
            "Hooks also run at later stages, but not between one node's replacement and the next.",
        ),
    ),
)
PROTECTS_DRAINING = Question(
    "protects_draining",
    "When an EC2 instance is drained, does a task with scale-in protection keep running? Pass an "
    "empty instance with --instance.",
    "quorumshift replaces the voters on draining instances one at a time, and relies on locks to "
    "make ECS wait.",
    (
        Meaning("true", "You can drain several instances at once."),
        Meaning(
            "false",
            "Only each service's deployment percentages limit how many tasks stop. If you run "
            "one service per node, drain one instance at a time.",
        ),
    ),
)
ROLLING = {
    question.name: question
    for question in (
        SUPERSEDED,
        PROTECTS_OUTDATED,
        STOPS_RELEASED,
        COUNTS_STOPPING,
        KEEPS_TASKS,
        ROLLING_HOOKS,
        PROTECTS_DRAINING,
    )
}
"""The questions about rolling deployments."""
QUESTIONS = {
    question.name: question
    for question in (
        CODEDEPLOY_PROTECTS,
        GUARDS,
        PROTECTS,
        PROTECTED,
        ROLLBACK,
        CODEDEPLOY_FROM_ZERO,
        FROM_ZERO,
        ALARMS,
        BAKE,
        SURVIVOR,
        LATE_STOP,
        DETAILS,
        ORDER,
    )
} | ROLLING
"""All questions by name. For each kind of deployment, the most important for safety come first."""


# The result of a probe, and its evidence.


SUCCESSFUL = "SUCCESSFUL"
ROLLED_BACK = "ROLLBACK_SUCCESSFUL"
_RUNNING_STATUSES = ("PENDING", "IN_PROGRESS")
_FINAL_STATUSES = (SUCCESSFUL, "STOPPED", ROLLED_BACK, "ROLLBACK_FAILED")


@dataclass(frozen=True, slots=True)
class SandboxState:
    """One observation of a deployment of the sandbox, the ECS service that a probe creates.

    ``status``, ``stage``: the deployment's ECS status and lifecycle stage. ``stage`` may be empty.
    ``old_count``, ``new_count``: how many tasks have the desired status RUNNING, among those that
    predate the deployment and those started since.
    ``new_traffic_percent``: the new tasks' share of the production traffic, or ``None`` if this
    kind of deployment doesn't shift traffic.
    ``reason``: ECS's explanation of the status, which may be empty.
    """

    status: str
    stage: str
    old_count: int
    new_count: int
    new_traffic_percent: int | None
    reason: str = ""

    @property
    def has_ended(self) -> bool:
        """Whether the deployment and any rollback of it have ended."""
        return self.status in _FINAL_STATUSES

    @property
    def is_aborted(self) -> bool:
        """Whether the deployment was stopped, has failed or is rolling back."""
        return self.status not in (*_RUNNING_STATUSES, SUCCESSFUL)

    def __str__(self) -> str:
        stage = f" at {self.stage}" if self.stage else ""
        reason = f" ({self.reason})" if self.reason else ""
        share = (
            ""
            if self.new_traffic_percent is None
            else f", {self.new_traffic_percent}% of traffic on new tasks"
        )
        return (
            f"{self.status}{stage}: old tasks {self.old_count}, "
            f"new tasks {self.new_count}{share}{reason}"
        )


@dataclass(frozen=True, slots=True)
class Evidence:
    """One observation or action of a probe.

    ``seconds``: the time since the probe began.
    ``text``: what the probe observed or did.
    """

    seconds: float
    text: str


@dataclass(frozen=True, slots=True)
class LeftoverResource:
    """A sandbox resource that could not be deleted.

    ``what``: the resource's type and name.
    ``why``: why it wasn't deleted, which is usually AWS's last error.
    ``command``: the command that deletes it.
    """

    what: str
    why: str
    command: str


@dataclass(frozen=True, slots=True)
class Finding:
    """The result of a probe.

    ``question``: the probe's name.
    ``answer``: the answer's name, or empty if the probe was inconclusive.
    ``means``: what the answer means for the cluster.
    ``evidence``: the observations and actions, in order.
    """

    question: str
    answer: str
    means: str
    evidence: tuple[Evidence, ...]


def infer_rollback_order(state: SandboxState) -> str:
    """Infer the order of a rollback's steps from its ``state`` while the hook is pending.

    The steps are calling the hook (*ask*), shifting the traffic back (*move*) and stopping the new
    tasks (*end*). Any step that has already happened comes before the hook.
    """
    if not state.new_count:
        return "move-end-ask"
    return "ask-move-end" if state.new_traffic_percent else "move-ask-end"


@dataclass(frozen=True, slots=True)
class Questions:
    """The probes that can be run in an account.

    ``questions``: each with its possible answers.
    """

    questions: tuple[Question, ...]


@dataclass(frozen=True, slots=True)
class Probed:
    """The result of running a probe.

    ``left``: the probe's resources that could not be removed.
    """

    finding: Finding = field(metadata=INLINE)
    left: tuple[LeftoverResource, ...]
