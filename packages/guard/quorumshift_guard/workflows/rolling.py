"""The state machines for rolling deployments. ``guard`` is deployed as ``deploy``, and ``repair``
as ``handover``.

``guard`` prepares a deployment as ``deploy`` does. Then each phase is a state, so the console
shows whether it bakes, waits for an approval or rolls back, and whether it ended held or
superseded. The phases share the function that polls, and that function decides which is next.
"""

from typing import Any

from quorumshift.states import ROLLING_COMMENTS
from workflows import deploy, sdk

_COMMENT = (
    "Guards a rolling deployment without losing the Raft quorum. Deployments from other tools get "
    f"an execution automatically. {deploy.HOW_TO_START}"
)
_REPAIR_COMMENT = (
    "Keeps the Raft voters in sync with the running tasks when no deployment is doing so: after a "
    "task stops, after scaling, and while a deployment is held. It starts automatically."
)
POLL_SECONDS = 300
"""The timeout of a poll, which also performs the guard's actions."""
REPAIR_SECONDS = 3 * 24 * 3600
"""The repair loop starts its successor long before that."""
_PHASES = {
    "replacing": "PollDeployment",
    "baking": "Baking",
    "waitingForApproval": "WaitingForApproval",
    "frozen": "Frozen",
}
"""Maps each value of ``Phase`` to its state."""


def guard() -> dict[str, Any]:
    """Build the rolling deployment's state machine in Amazon States Language, with a ``${State}``
    placeholder for each function's ARN."""
    machine = sdk.Machine(
        *deploy.build_preparation_states(), *_build_rolling_states(), *deploy.build_final_states()
    )
    deploy.connect_preparation(machine)
    _connect_deployment_loop(machine)
    _connect_rollback_loop(machine)
    _connect_outcomes(machine)
    definition = machine.definition(_COMMENT, "Receive", deploy.TIMEOUT_SECONDS)
    for name, comment in ROLLING_COMMENTS.items():
        definition["States"][name]["Comment"] = comment
    return definition


def _build_rolling_states() -> tuple[Any, ...]:
    """Build the states that poll a rolling deployment and its rollback, without their
    transitions."""
    return (
        sdk.notify("NotifyStarted"),
        *(sdk.poll(name, "$.observation", seconds=POLL_SECONDS) for name in _PHASES.values()),
        sdk.poll("SaveSnapshotAgain", "$.saved", seconds=deploy.SETTLE_SECONDS),
        sdk.choice("HowIsItGoing"),
        sdk.choice("WhichPhase"),
        sdk.count_failed_poll("CountFailedPoll", "$.missed"),
        sdk.choice("PollAgain"),
        sdk.wait("PauseForDeployment", "$.timing.pollSeconds"),
        sdk.task("StopDeployment", "$.stop", policy=sdk.FOR_AN_HOUR),
        sdk.choice("DidItSucceed"),
        sdk.notify("NotifyRollingBack"),
        sdk.poll("RollingBack", "$.rollback", seconds=POLL_SECONDS),
        sdk.choice("IsItUndone"),
        sdk.count_failed_poll("CountFailedRollbackPoll", "$.missedOfRollback"),
        sdk.choice("PollRollbackAgain"),
        sdk.wait("PauseForRollback", "$.timing.pollSeconds"),
        sdk.copy("GiveUpRollback", "$.unseen", "$.failure"),
        sdk.choice("WasItSuperseded"),
        sdk.Fail("Superseded", "$.outcome.error", "$.outcome.cause"),
        sdk.choice("IsItHeld"),
        sdk.Fail("Held", "$.outcome.error", "$.outcome.cause"),
    )


def _connect_deployment_loop(machine: sdk.Machine) -> None:
    """Connect the loop that polls the deployment, using a separate state for each phase."""
    machine.chain("NotifyStarted", "PollDeployment")
    machine.catch_quietly("NotifyStarted", "PollDeployment")
    machine.when_present("WhichPhase", "$.observation.triesSnapshot", "SaveSnapshotAgain")
    machine.chain("SaveSnapshotAgain", "PollDeployment")
    machine.catch_quietly("SaveSnapshotAgain", "PollDeployment")
    for phase, state in _PHASES.items():
        machine.chain(state, "HowIsItGoing")
        machine.catch_transient(state, "CountFailedPoll", "$.unseen")
        machine.catch((state,), "StopDeployment")
        machine.when("WhichPhase", "$.observation.phase", phase, state)
    machine.otherwise("WhichPhase", "PollDeployment")
    decision = "$.observation.meaning.decision"
    machine.when("HowIsItGoing", decision, "wait", "WhichPhase")
    machine.when("HowIsItGoing", decision, "succeeded", "VerifyOutcome")
    machine.when("HowIsItGoing", "$.observation.phase", "superseded", "VerifyRollback")
    machine.otherwise("HowIsItGoing", "StopDeployment")
    machine.chain("CountFailedPoll", "PollAgain")
    failed_polls, limit = "$.missed.looks", "$.missed.most"
    machine.when_less("PollAgain", failed_polls, limit, "PauseForDeployment")
    machine.otherwise("PollAgain", "StopDeployment")
    machine.chain("PauseForDeployment", "PollDeployment")


def _connect_rollback_loop(machine: sdk.Machine) -> None:
    """Connect the states that stop the deployment and poll its rollback."""
    machine.chain("StopDeployment", "DidItSucceed")
    machine.when("DidItSucceed", "$.stop.progress", "succeeded", "VerifyOutcome")
    machine.otherwise("DidItSucceed", "NotifyRollingBack")
    machine.chain("NotifyRollingBack", "RollingBack", "IsItUndone")
    machine.catch_quietly("NotifyRollingBack", "RollingBack")
    machine.when("IsItUndone", "$.rollback.decision", "done", "VerifyRollback")
    machine.otherwise("IsItUndone", "RollingBack")
    machine.catch_transient("RollingBack", "CountFailedRollbackPoll", "$.unseen")
    machine.chain("CountFailedRollbackPoll", "PollRollbackAgain")
    failed_polls, limit = "$.missedOfRollback.looks", "$.missedOfRollback.most"
    machine.when_less("PollRollbackAgain", failed_polls, limit, "PauseForRollback")
    machine.otherwise("PollRollbackAgain", "GiveUpRollback")
    machine.chain("PauseForRollback", "RollingBack")
    machine.chain("GiveUpRollback", "NotifyFailed")


def _connect_outcomes(machine: sdk.Machine) -> None:
    """Connect the states that end the execution as deployed, rolled back, superseded, held or
    failed."""
    machine.chain("VerifyOutcome", "NotifySucceeded", "Deployed")
    machine.catch_quietly("NotifySucceeded", "Deployed")
    machine.chain("VerifyRollback", "NotifyRolledBack", "WasItSuperseded")
    machine.catch_quietly("NotifyRolledBack", "WasItSuperseded")
    machine.when("WasItSuperseded", "$.outcome.superseded", True, "Superseded")
    machine.otherwise("WasItSuperseded", "RolledBack")
    machine.catch(
        ("VerifyOutcome", "StopDeployment", "RollingBack", "VerifyRollback"), "NotifyFailed"
    )
    machine.chain("NotifyFailed", "IsItHeld")
    machine.catch_quietly("NotifyFailed", "FailedUnheard")
    machine.when("IsItHeld", "$.outcome.held", True, "Held")
    machine.otherwise("IsItHeld", "Failed")


def repair() -> dict[str, Any]:
    """Build the state machine that repeats ``Repair`` until it reports that it's done. The input is
    ignored."""
    machine = sdk.Machine(
        sdk.begin("BeginRepair", {"execution": {"name.$": "$$.Execution.Name"}}),
        sdk.task("Repair", "$.repair", seconds=POLL_SECONDS, policy=sdk.OFTEN_FOR_AN_HOUR),
        sdk.choice("IsItRepaired"),
        sdk.wait("WaitForRepair", "$.repair.pause"),
        sdk.succeed("Repaired"),
    )
    machine.chain("BeginRepair", "Repair", "IsItRepaired")
    machine.when("IsItRepaired", "$.repair.done", True, "Repaired")
    machine.otherwise("IsItRepaired", "WaitForRepair")
    machine.chain("WaitForRepair", "Repair")
    return machine.definition(_REPAIR_COMMENT, "BeginRepair", REPAIR_SECONDS)


MACHINES = {"guard": guard, "repair": repair}
