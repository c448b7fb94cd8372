"""The state machine ``deploy``: one deployment, from the request to its end.

Validate the request, and claim the service. Build the commit if the request names one. Register the
task definition, verify the Raft cluster, and create the deployment. Poll until it has succeeded,
then verify the outcome and notify the operator. If it fails, takes too long or endangers the
cluster: stop it, poll until the rollback has ended, verify the cluster again and notify the
operator why.

What each state does is described in ``quorumshift/states.py``.
"""

from typing import Any

from workflows import sdk

TIMEOUT_SECONDS = 12 * 24 * 3600
"""The execution's timeout. It exceeds the longest deployment: a build, 120 h to deploy and 120 h to
roll back. The deadline that operators configure is checked at each poll."""

HOW_TO_START = (
    'Start an execution with {"image": "v2"} to deploy an image, {"taskDefinition": "previous"} to '
    "undo the last successful deployment, or {} to redeploy the current revision. To cancel a "
    "deployment, run `quorumshift stop` instead of stopping its execution. For the other input "
    "keys, run `quorumshift manual operations#without-the-cli`."
)
_COMMENT = f"Runs a blue/green deployment without losing the Raft quorum. {HOW_TO_START}"
"""Shown in the AWS console, also to somebody who sees the state machine for the first time."""

POLL_SECONDS = 120
SETTLE_SECONDS = 900
"""Lambda's maximum timeout. The policy sets how long a cluster may take to settle."""


def deploy() -> dict[str, Any]:
    """Build the blue/green state machine in Amazon States Language, with a ``${State}`` placeholder
    for each function's ARN."""
    machine = sdk.Machine(
        *build_preparation_states(), *_build_blue_green_states(), *build_final_states()
    )
    connect_preparation(machine, after_validation="ClaimService", after_snapshot="PreDeployOrNot")
    _connect_claim(machine)
    _connect_pre_deploy_steps(machine)
    _connect_deployment_loop(machine)
    _connect_rollback_loop(machine)
    _catch_failures(machine)
    return machine.definition(_COMMENT, "Receive", TIMEOUT_SECONDS)


def build_preparation_states() -> tuple[Any, ...]:
    """Build the states from receiving the request to creating the deployment. Every engine uses
    them."""
    execution = {
        "id.$": "$$.Execution.Id",
        "name.$": "$$.Execution.Name",
        "startTime.$": "$$.Execution.StartTime",
    }
    return (
        sdk.begin("Receive", {"input.$": "$", "execution": execution}),
        sdk.task("ValidateRequest", "$"),
        sdk.choice("ReplaceOrNot"),
        sdk.poll_with_retries("MakeRoom", "$.room", seconds=POLL_SECONDS),
        sdk.choice("IsThereRoom"),
        sdk.wait("WaitForRoom", "$.timing.pollSeconds"),
        sdk.choice("BuildOrNot"),
        sdk.choice("SkipOrFail"),
        sdk.task("StartBuild", "$.build"),
        sdk.wait("WaitForBuild", "$.timing.buildPollSeconds"),
        sdk.poll_with_retries("PollBuild", "$.build"),
        sdk.choice("IsItBuilt"),
        sdk.task("RegisterTaskDefinition", "$.revision"),
        sdk.task("VerifyRaft", "$.verification", seconds=SETTLE_SECONDS),
        sdk.choice("SnapshotOrNot"),
        sdk.task("SaveSnapshot", "$.saved", seconds=SETTLE_SECONDS),
        sdk.task("CreateDeployment", "$.deployment"),
    )


def _build_blue_green_states() -> tuple[Any, ...]:
    """Build the states that claim the service, run pre-deploy steps, and poll the deployment and
    its rollback."""
    return (
        sdk.task("ClaimService", "$.claim", seconds=POLL_SECONDS),
        sdk.choice("AreOtherStepsRunning"),
        sdk.wait("WaitForOtherSteps", "$.timing.pollSeconds"),
        sdk.poll_with_retries("PollOtherSteps", "$.claim", seconds=POLL_SECONDS),
        sdk.choice("PreDeployOrNot"),
        sdk.task_at_most_once("RunPreDeploy", "$.preDeployResults", seconds=SETTLE_SECONDS),
        sdk.choice("CommandStepOrNot"),
        sdk.task("RunCommandStep", "$.commandStep", seconds=POLL_SECONDS),
        sdk.choice("IsCommandStepRunning"),
        sdk.wait("WaitForCommandStep", "$.timing.pollSeconds"),
        sdk.poll_with_retries("PollCommandStep", "$.commandStep", seconds=POLL_SECONDS),
        sdk.notify("NotifyStarted"),
        sdk.wait_for_event("WaitForDeployment", "$.timing.pollSeconds"),
        sdk.wait("PauseForDeployment", "$.timing.pollSeconds"),
        sdk.poll("PollDeployment", "$.observation", seconds=POLL_SECONDS),
        sdk.count_failed_poll("CountFailedPoll", "$.missed"),
        sdk.choice("PollAgain"),
        sdk.choice("HowIsItGoing"),
        sdk.task("StopDeployment", "$.stop", policy=sdk.FOR_AN_HOUR),
        sdk.choice("DidItSucceed"),
        sdk.notify("NotifyRollingBack"),
        sdk.wait_for_event("WaitForRollback", "$.timing.pollSeconds"),
        sdk.wait("PauseForRollback", "$.timing.pollSeconds"),
        sdk.poll("PollRollback", "$.rollback", seconds=POLL_SECONDS),
        sdk.count_failed_poll("CountFailedRollbackPoll", "$.missedOfRollback"),
        sdk.choice("PollRollbackAgain"),
        sdk.copy("GiveUpRollback", "$.unseen", "$.failure"),
        sdk.choice("IsItUndone"),
    )


def build_final_states() -> tuple[Any, ...]:
    """Build the states that verify and report the outcome. Every engine uses them."""
    return (
        sdk.verification("VerifyOutcome", "$.outcome", seconds=SETTLE_SECONDS),
        sdk.task("NotifySucceeded", "$.notification"),
        sdk.succeed("Deployed"),
        sdk.verification("VerifyRollback", "$.outcome", seconds=SETTLE_SECONDS),
        sdk.task("NotifyRolledBack", "$.notification"),
        sdk.Fail("RolledBack", "$.outcome.error", "$.outcome.cause"),
        sdk.task("NotifyFailed", "$.outcome", seconds=POLL_SECONDS),
        sdk.Fail("Failed", "$.outcome.error", "$.outcome.cause"),
        sdk.Fail("FailedUnheard", "$.failure.Error", "$.failure.Cause"),
        sdk.succeed("Skipped"),
    )


def connect_preparation(
    machine: sdk.Machine,
    after_validation: str = "ReplaceOrNot",
    after_snapshot: str = "CreateDeployment",
) -> None:
    """Add the transitions from ``Receive`` to ``NotifyStarted``, and their error handlers.

    ``after_validation`` and ``after_snapshot`` let a workflow insert its own states at those
    points.
    """
    machine.chain("Receive", "ValidateRequest", after_validation)
    machine.when("ReplaceOrNot", "$.request.whenBusy", "replace", "MakeRoom")
    machine.otherwise("ReplaceOrNot", "BuildOrNot")
    machine.chain("WaitForRoom", "MakeRoom", "IsThereRoom")
    machine.when("IsThereRoom", "$.room.decision", "free", "BuildOrNot")
    machine.otherwise("IsThereRoom", "WaitForRoom")
    machine.when_present("BuildOrNot", "$.skipped", "Skipped")
    machine.when_present("BuildOrNot", "$.request.source", "StartBuild")
    machine.otherwise("BuildOrNot", "RegisterTaskDefinition")
    machine.chain("StartBuild", "WaitForBuild", "PollBuild", "IsItBuilt")
    machine.when("IsItBuilt", "$.build.status", "running", "WaitForBuild")
    machine.otherwise("IsItBuilt", "RegisterTaskDefinition")
    machine.chain("RegisterTaskDefinition", "VerifyRaft", "SnapshotOrNot")
    machine.when_present("SnapshotOrNot", "$.verification.skipped", "Skipped")
    machine.when_present("SnapshotOrNot", "$.snapshot", "SaveSnapshot")
    machine.otherwise("SnapshotOrNot", after_snapshot)
    machine.chain("SaveSnapshot", after_snapshot)
    machine.chain("CreateDeployment", "NotifyStarted")
    machine.when("SkipOrFail", "$.request.whenBusy", "skip", "Skipped")
    machine.otherwise("SkipOrFail", "NotifyFailed")
    machine.catch_busy(("VerifyRaft", "CreateDeployment"), "SkipOrFail")
    machine.catch(("ValidateRequest", "MakeRoom", "StartBuild", "PollBuild"), "NotifyFailed")
    preparing = ("RegisterTaskDefinition", "VerifyRaft", "SaveSnapshot", "CreateDeployment")
    machine.catch(preparing, "NotifyFailed")


def _connect_claim(machine: sdk.Machine) -> None:
    """Connect the states that make this execution the service's only owner, and that wait for
    another execution's pre-deploy steps. An empty ``waitsFor`` means that none is running."""
    machine.chain("ClaimService", "AreOtherStepsRunning")
    machine.when("AreOtherStepsRunning", "$.claim.waitsFor", "", "ReplaceOrNot")
    machine.otherwise("AreOtherStepsRunning", "WaitForOtherSteps")
    machine.chain("WaitForOtherSteps", "PollOtherSteps", "AreOtherStepsRunning")
    machine.catch_busy(("ClaimService",), "SkipOrFail")
    machine.catch(("ClaimService", "PollOtherSteps"), "NotifyFailed")


def _connect_pre_deploy_steps(machine: sdk.Machine) -> None:
    """Connect the loop that alternates between function steps and command steps until all have
    passed."""
    machine.when_present("PreDeployOrNot", "$.preDeploy", "RunPreDeploy")
    machine.otherwise("PreDeployOrNot", "CreateDeployment")
    machine.chain("RunPreDeploy", "CommandStepOrNot")
    machine.when_present("CommandStepOrNot", "$.commandStep", "RunCommandStep")
    machine.otherwise("CommandStepOrNot", "CreateDeployment")
    machine.chain("RunCommandStep", "IsCommandStepRunning")
    machine.when("IsCommandStepRunning", "$.commandStep.status", "running", "WaitForCommandStep")
    machine.when("IsCommandStepRunning", "$.commandStep.status", "allPassed", "CreateDeployment")
    machine.otherwise("IsCommandStepRunning", "RunPreDeploy")
    machine.chain("WaitForCommandStep", "PollCommandStep", "IsCommandStepRunning")
    machine.catch_busy(("RunPreDeploy",), "SkipOrFail")
    machine.catch(("RunPreDeploy", "RunCommandStep", "PollCommandStep"), "NotifyFailed")


def _connect_deployment_loop(machine: sdk.Machine) -> None:
    """Connect the loop that polls the deployment until it succeeds or has to be stopped."""
    machine.chain("NotifyStarted", "WaitForDeployment")
    machine.wait_before("PollDeployment", "WaitForDeployment", "PauseForDeployment")
    machine.chain("PollDeployment", "HowIsItGoing")
    decision = "$.observation.meaning.decision"
    machine.when("HowIsItGoing", decision, "wait", "WaitForDeployment")
    machine.when("HowIsItGoing", decision, "succeeded", "VerifyOutcome")
    machine.otherwise("HowIsItGoing", "StopDeployment")
    machine.chain("CountFailedPoll", "PollAgain")
    failed_polls, limit = "$.missed.looks", "$.missed.most"
    machine.when_less("PollAgain", failed_polls, limit, "PauseForDeployment")
    machine.otherwise("PollAgain", "StopDeployment")
    machine.chain("VerifyOutcome", "NotifySucceeded", "Deployed")


def _connect_rollback_loop(machine: sdk.Machine) -> None:
    """Connect the states that stop the deployment, poll its rollback and report the result."""
    machine.chain("StopDeployment", "DidItSucceed")
    machine.when("DidItSucceed", "$.stop.progress", "succeeded", "VerifyOutcome")
    machine.otherwise("DidItSucceed", "NotifyRollingBack")
    machine.chain("NotifyRollingBack", "PollRollback")  # no wait: votes may have to move back
    machine.wait_before("PollRollback", "WaitForRollback", "PauseForRollback")
    machine.chain("PollRollback", "IsItUndone")
    machine.when("IsItUndone", "$.rollback.decision", "done", "VerifyRollback")
    machine.when("IsItUndone", "$.rollback.decision", "succeeded", "VerifyOutcome")
    machine.otherwise("IsItUndone", "WaitForRollback")
    machine.chain("CountFailedRollbackPoll", "PollRollbackAgain")
    failed_polls, limit = "$.missedOfRollback.looks", "$.missedOfRollback.most"
    machine.when_less("PollRollbackAgain", failed_polls, limit, "PauseForRollback")
    machine.otherwise("PollRollbackAgain", "GiveUpRollback")
    machine.chain("GiveUpRollback", "NotifyFailed", "Failed")
    machine.chain("VerifyRollback", "NotifyRolledBack", "RolledBack")


def _catch_failures(machine: sdk.Machine) -> None:
    """Add the error handlers for the states that follow ``CreateDeployment``.

    A poll is repeated after a transient error, and a failed notification doesn't change the
    outcome.
    """
    machine.catch_transient("PollDeployment", "CountFailedPoll", "$.unseen")
    machine.catch_transient("PollRollback", "CountFailedRollbackPoll", "$.unseen")
    machine.catch(("PollDeployment",), "StopDeployment")
    finishing = ("VerifyOutcome", "StopDeployment", "PollRollback", "VerifyRollback")
    machine.catch(finishing, "NotifyFailed")
    machine.catch_quietly("NotifyStarted", "WaitForDeployment")
    machine.catch_quietly("NotifySucceeded", "Deployed")
    machine.catch_quietly("NotifyRollingBack", "PollRollback")
    machine.catch_quietly("NotifyRolledBack", "RolledBack")
    machine.catch_quietly("NotifyFailed", "FailedUnheard")
