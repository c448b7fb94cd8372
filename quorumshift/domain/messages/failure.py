"""A failure as a value, and the command that the operator should run after it.

The execution's last state builds one :class:`Failure` and stores it in ``$.outcome.failure``. The
notification, the cause of the ``Fail`` state, the terminal, GitHub's summary, the web page and the
JSON output all render that value.
"""

import shlex
from dataclasses import dataclass

from quorumshift.domain.deployment.stop_records import CONTINUE
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.text import quote_argument

_MAX_TEXT_LENGTH = 4000


@dataclass(frozen=True, slots=True)
class Command:
    """A suggested command ``line``, ready to paste, and a phrase that says what it ``does``."""

    line: str
    does: str


STATUS = Command("quorumshift status", "show the running version and cluster health")
VERIFY = Command("quorumshift verify", "check that the cluster is ready to deploy to")
PLAN = Command("quorumshift plan", "show the voters and the remaining steps")
DOCTOR = Command("quorumshift doctor", "check the account for problems")
LOGS = Command("quorumshift logs", "show each task's last lines, even if it has stopped")
HOW_TO_END_A_HOLD = (
    "deploy a good version, run `quorumshift stop` to roll back, or run `quorumshift resume` to "
    "continue"
)
STEPS_CONTINUE = "any pre-deploy steps that have started will keep running and will not be undone"
PRE_DEPLOY_REMAINS = "changes made by pre-deploy steps are not undone"
LOOK_OUTSIDE = "check the secrets, files, volumes and network access that the tasks need at startup"
"""The advice if tasks fail, and no rollback can help."""
RISK_OF_HOLDS = (
    "If a deployment started outside quorumshift fails, it is halted without a rollback. That "
    "often leaves one voter down, so one more failure would lose the quorum. Set "
    "deployment.roll_back_others = true to roll back automatically."
)
_COMMAND_BY_ERROR = {
    "ClientError": DOCTOR,
    "ClusterInDanger": VERIFY,
    "ClusterUnsafe": VERIFY,
    "ClusterUnsettled": VERIFY,
    "DeploymentHeld": STATUS,
    "DeploymentRefused": DOCTOR,
    "MissingResource": DOCTOR,
    "RollbackFailed": PLAN,
    "TrafficAstray": DOCTOR,
}
_ERRORS_OF_NEW_TASKS = (
    *("AlarmRang", "CheckFailed", "CopyNotWhole", "NodeNotReplaced", "OwnCheckFailed"),
    *("TasksDoNotStart", "VoterCrashed", "VoterUnhealthy"),
)
"""The errors whose cause is probably in the logs of the deployment's new tasks."""


@dataclass(frozen=True, slots=True)
class Failure:
    """Why an execution did not deploy.

    ``code``: the error name (docs/reference/troubleshooting.md).
    ``cause``: what was observed, and where.
    ``state``: the state of the service now.
    ``advice``: what the operator should do; empty if ``cause`` includes it.
    ``command``: what to run first. ``advice`` names another one only after a hold.
    """

    code: str
    cause: str
    state: str = ""
    advice: str = ""
    command: Command = STATUS

    def text(self, before_advice: str = " ") -> str:
        """Format the cause, state and advice as sentences. ``before_advice`` is a separator."""
        if not self.state and not self.advice:  # already rendered, or of Step Functions itself
            return self.cause[:_MAX_TEXT_LENGTH]
        facts = " ".join(f"{part.rstrip('. ')}." for part in (self.cause, self.state) if part)
        advice = f"{before_advice}Next: {self.advice.rstrip('. ')}." if self.advice else ""
        return f"{facts}{advice}"[:_MAX_TEXT_LENGTH]


def suggest_first_command(code: str, execution: str, state: DeployState) -> Command:
    """Choose the command to run first after the error ``code`` in the execution with this name."""
    # The ``CONTINUE`` hook result names the execution that stopped this one.
    if code == "StoppedForAnother":
        for check in state.checks:
            if check.name == CONTINUE and (other := check.evidence.get("execution")):
                return suggest_command(
                    "watch", str(other), "follow the deployment that preempted this one"
                )
    return _COMMAND_BY_ERROR.get(code) or next(iter(suggest_logs(code, execution, state)), STATUS)


def suggest_logs(code: str, execution: str, state: DeployState) -> tuple[Command, ...]:
    """Return the command for the new tasks' logs, if those may explain the error ``code``.
    Notifications and CI jobs never quote the lines, which may hold secrets."""
    # ``failures`` lists the new tasks that stopped.
    is_step = code == "PreDeployFailed" and state.command_step and state.command_step.task
    if not (is_step or code in _ERRORS_OF_NEW_TASKS or state.observation.failures):
        return ()
    separator = "=" if execution.startswith("-") else " "
    name = separator + shlex.quote(execution) if execution else ""
    return (Command(f"quorumshift logs --execution{name}", "show the new tasks' logs"),)


def explain_how_to_end_hold(
    frozen: bool, *, twins: bool = False, one_way: bool = False, gone: bool = False
) -> str:
    """Tell the operator how to end a held deployment.

    ``frozen``: only a freeze is holding the deployment.
    ``twins``: two tasks are running with the same member ID.
    ``one_way``: the upgrade is irreversible.
    ``gone``: the previous version's image can no longer be pulled.
    """
    if one_way and frozen:
        return (
            "wait for the freeze to end (the deployment continues automatically), or run "
            "`quorumshift resume --override-freeze WHY` to continue now"
        )
    forward = "deploy a fixed version, or run `quorumshift resume` to continue"
    if one_way:
        return f"this upgrade cannot be rolled back, so {forward}"
    if gone:
        return (
            f"{forward}. To roll back, push the previous image again and then run `quorumshift "
            "stop`"
        )
    if twins:
        return (
            "run `quorumshift stop` to roll back with safe deployment percentages. Then set "
            "minimumHealthyPercent to 0 and maximumPercent to 100 in your service definition, "
            "and deploy again"
        )
    if frozen:
        return (
            "wait for the freeze to end (the deployment continues automatically), or run "
            "`quorumshift stop` to roll back, or `quorumshift resume --override-freeze WHY` to "
            "continue now"
        )
    return HOW_TO_END_A_HOLD


def suggest_command(name: str, execution: str, does: str) -> Command:
    """Build the suggestion ``quorumshift NAME EXECUTION``. The execution's name may be empty."""
    argument = quote_argument(execution) if execution else ""
    return Command(f"quorumshift {name} {argument}".rstrip(), does)
