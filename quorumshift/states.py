"""Lists every state of the Step Functions state machines.

Names, reports, the descriptions in the AWS console and the tests are derived from this table. A
state also appears in three other places: its workflow (``workflows/``), its handler (``tasks/``),
and its permissions (``quorumshift/function_specs.py``).
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum


class StateType(StrEnum):
    """The state types of the Amazon States Language.

    A ``TASK`` runs the Lambda function of the same name. A ``WAIT`` that an event can end early is
    implemented as a Task that waits for a task token.
    """

    TASK = "Task"
    PASS = "Pass"
    CHOICE = "Choice"
    WAIT = "Wait"
    SUCCEED = "Succeed"
    FAIL = "Fail"


@dataclass(frozen=True, slots=True)
class State:
    """One state of a state machine.

    ``name``: used in the workflow, in the execution's history and in everything derived from them.
    ``comment``: describes the state, and a task's Lambda function, in the AWS console. Lambda
    allows at most 256 characters.
    ``chapter``: the section of a deployment report that shows the state. The ``handover`` state
    machine has no chapters.
    ``repeats``: a loop enters the state repeatedly.
    ``function``: the Lambda function that the state runs, if its name differs from the state's.
    """

    name: str
    type: StateType
    comment: str
    chapter: str = ""
    repeats: bool = False
    function: str = ""

    @property
    def is_hidden_in_reports(self) -> bool:
        """Whether reports omit this state, because it repeats or only waits, branches or passes
        data."""
        return self.repeats or self.type in (StateType.PASS, StateType.CHOICE, StateType.WAIT)


# The states that other code asks for by name.
REGISTER_TASK_DEFINITION = "RegisterTaskDefinition"
VERIFY_RAFT = "VerifyRaft"
SAVE_SNAPSHOT = "SaveSnapshot"
"""Only this state's function may write to the snapshot bucket."""
RUN_PRE_DEPLOY = "RunPreDeploy"
RUN_COMMAND_STEP = "RunCommandStep"
CREATE_DEPLOYMENT = "CreateDeployment"
"""While this state runs, the deployment may or may not exist yet."""
NOTIFY_STARTED = "NotifyStarted"
"""The first state after a deployment was created."""
WAIT_FOR_DEPLOYMENT = "WaitForDeployment"
POLL_DEPLOYMENT = "PollDeployment"
ROLLED_BACK = "RolledBack"
SUPERSEDED = "Superseded"
SKIPPED = "Skipped"
REPAIR = "Repair"
OBSERVE = "Observe"
PLAN = "Plan"
ACT = "Act"

DEPLOYMENT = "Deployment"
"""The chapter that reports split by the deployment's stages."""
_REQUEST = "Request"
_PREEMPTION = "Deployment before"
_BUILD = "Build"
_REVISION = "Task definition"
_BEFORE = "Raft cluster before"
_STEPS = "Pre-deploy steps"
_ROLLBACK = "Rollback"
_AFTER = "Raft cluster after"
_END = "End"
_WAKE_COMMENT = "An event ends the wait early. Otherwise the wait times out, which is normal."
_PAUSE_COMMENT = "Waits for the full poll interval, because Lambda or SQS is unavailable."

DEPLOY = (
    State(
        "Receive",
        StateType.PASS,
        "Adds the execution's ID, name and start time to the input.",
        _REQUEST,
    ),
    State(
        "ValidateRequest",
        StateType.TASK,
        "Validates the request before making any changes. An error lists the allowed input keys.",
        _REQUEST,
    ),
    State(
        "ClaimService",
        StateType.TASK,
        "Makes this execution the only one that may build, run pre-deploy steps and deploy. If "
        "the service is busy, the request's whenBusy decides whether to fail, skip or take over.",
        _REQUEST,
    ),
    State(
        "AreOtherStepsRunning",
        StateType.CHOICE,
        "Could an earlier execution's pre-deploy steps, such as a migration, still be running?",
        _REQUEST,
    ),
    State(
        "WaitForOtherSteps",
        StateType.WAIT,
        "Waits until the next poll of the earlier execution's pre-deploy steps.",
        _REQUEST,
    ),
    State(
        "PollOtherSteps",
        StateType.TASK,
        "Checks whether the earlier execution's pre-deploy steps have ended.",
        _REQUEST,
        repeats=True,
        function="ClaimService",
    ),
    State(
        "ReplaceOrNot",
        StateType.CHOICE,
        "Does the request ask to preempt a running deployment?",
        _REQUEST,
    ),
    State(
        "MakeRoom",
        StateType.TASK,
        "Stops the deployment in progress, and waits for its rollback and handover. A deployment "
        "that can no longer be rolled back is allowed to finish.",
        _PREEMPTION,
        repeats=True,
    ),
    State(
        "IsThereRoom",
        StateType.CHOICE,
        "Has the other deployment finished, including its rollback and handover?",
        _PREEMPTION,
    ),
    State(
        "WaitForRoom",
        StateType.WAIT,
        "Waits until the next poll of the other deployment.",
        _PREEMPTION,
    ),
    State(
        "BuildOrNot",
        StateType.CHOICE,
        "Skips the request if it sets whenBusy to skip and another deployment or a freeze is in "
        "progress. Otherwise, checks whether there is a commit to build.",
        _REQUEST,
    ),
    State("StartBuild", StateType.TASK, "Starts building the image from the commit.", _BUILD),
    State("WaitForBuild", StateType.WAIT, "Waits until the next poll of the build.", _BUILD),
    State(
        "PollBuild",
        StateType.TASK,
        "Polls the build. If it fails or takes over an hour, the execution fails with the build "
        "phase and a link to the log.",
        _BUILD,
        repeats=True,
    ),
    State("IsItBuilt", StateType.CHOICE, "Has the image build finished?", _BUILD),
    State(
        REGISTER_TASK_DEFINITION,
        StateType.TASK,
        "Finds the revision to deploy, or registers a copy of the live revision with the new "
        "image.",
        _REVISION,
    ),
    State(
        VERIFY_RAFT,
        StateType.TASK,
        "Waits until the Raft cluster is healthy and stable, and tolerates as many failures as "
        "the policy requires. On timeout, nothing is deployed.",
        _BEFORE,
    ),
    State(
        "SnapshotOrNot",
        StateType.CHOICE,
        "Must a canary be skipped, or does `[raft] snapshot_days` require a snapshot first?",
        _BEFORE,
    ),
    State(
        SAVE_SNAPSHOT,
        StateType.TASK,
        "Saves a snapshot of the Raft cluster's data to the snapshot bucket, and checks its size "
        "and hash. If that fails, nothing is deployed.",
        _BEFORE,
    ),
    State(
        "PreDeployOrNot",
        StateType.CHOICE,
        "Does the service have pre-deploy steps? Rollbacks and maintenance skip them.",
        _BEFORE,
    ),
    State(
        RUN_PRE_DEPLOY,
        StateType.TASK,
        "Invokes each pre-deploy function once, up to the next step that has a command. If a step "
        "fails or times out, nothing is deployed.",
        _STEPS,
    ),
    State("CommandStepOrNot", StateType.CHOICE, "Does any pre-deploy step have a command?", _STEPS),
    State(
        RUN_COMMAND_STEP,
        StateType.TASK,
        "Starts the next pre-deploy command, such as a database migration, as a one-off task of "
        "the new revision. A retry reuses the task from the earlier attempt.",
        _STEPS,
        repeats=True,
    ),
    State(
        "IsCommandStepRunning",
        StateType.CHOICE,
        "Is the task still running, has its step passed, or have all the steps passed?",
        _STEPS,
    ),
    State("WaitForCommandStep", StateType.WAIT, "Waits until the next poll of the task.", _STEPS),
    State(
        "PollCommandStep",
        StateType.TASK,
        "Polls the task, and stops it if it times out. If the command fails, nothing is deployed, "
        "and the execution fails with the reason and the end of the log.",
        _STEPS,
        repeats=True,
        function=RUN_COMMAND_STEP,
    ),
    State(
        CREATE_DEPLOYMENT,
        StateType.TASK,
        "Starts the deployment in CodeDeploy or ECS. A retry reuses the deployment from the "
        "earlier attempt.",
        DEPLOYMENT,
    ),
    State(
        NOTIFY_STARTED,
        StateType.TASK,
        "Sends the start notification. It says what is being deployed, who requested it, and how "
        "to follow or stop it.",
        DEPLOYMENT,
    ),
    State(
        WAIT_FOR_DEPLOYMENT,
        StateType.WAIT,
        "Waits until the next poll. Meanwhile CodeDeploy or ECS starts the green tasks, shifts "
        "traffic and calls the lifecycle hooks. The last hook starts the handover state machine. "
        f"{_WAKE_COMMENT}",
        DEPLOYMENT,
    ),
    State("PauseForDeployment", StateType.WAIT, _PAUSE_COMMENT, DEPLOYMENT),
    State(
        POLL_DEPLOYMENT,
        StateType.TASK,
        "Polls the deployment's stages, traffic, alarms, tasks, hook results and cluster health. "
        "Reports are built from these polls. AWS API failures are recorded in the result.",
        DEPLOYMENT,
        repeats=True,
    ),
    State(
        "HowIsItGoing",
        StateType.CHOICE,
        "Checks whether the deployment is in progress, succeeded or must be stopped. It is "
        "stopped if it fails or times out, green tasks fail to start, or the cluster is "
        "unhealthy.",
        DEPLOYMENT,
    ),
    State(
        "CountFailedPoll",
        StateType.PASS,
        "Counts a poll that failed because the Lambda function did not run or crashed.",
        DEPLOYMENT,
    ),
    State(
        "PollAgain",
        StateType.CHOICE,
        "Polls again, unless too many polls have failed, in which case the deployment is stopped.",
        DEPLOYMENT,
    ),
    State(
        "StopDeployment",
        StateType.TASK,
        "Stops the deployment if it is still running, which shifts traffic back to blue.",
        _ROLLBACK,
    ),
    State(
        "DidItSucceed",
        StateType.CHOICE,
        "Skips the rollback if the deployment has already succeeded, because the old tasks are "
        "gone.",
        _ROLLBACK,
    ),
    State(
        "NotifyRollingBack",
        StateType.TASK,
        "Notifies the operator that the deployment is being rolled back, and why.",
        _ROLLBACK,
    ),
    State(
        "WaitForRollback",
        StateType.WAIT,
        f"Waits until the next poll of the rollback. {_WAKE_COMMENT}",
        _ROLLBACK,
    ),
    State("PauseForRollback", StateType.WAIT, _PAUSE_COMMENT, _ROLLBACK),
    State(
        "PollRollback",
        StateType.TASK,
        "Polls the rollback until it finishes. Any green voters stay locked until their votes "
        "have moved back to blue. If AWS does not respond, this state waits.",
        _ROLLBACK,
        repeats=True,
    ),
    State(
        "IsItUndone",
        StateType.CHOICE,
        "Is the rollback in progress or complete, or did the deployment succeed first?",
        _ROLLBACK,
    ),
    State(
        "CountFailedRollbackPoll",
        StateType.PASS,
        "Counts a poll of the rollback that failed because the Lambda function did not run or "
        "crashed.",
        _ROLLBACK,
    ),
    State(
        "PollRollbackAgain",
        StateType.CHOICE,
        "Polls again, unless too many polls have failed, in which case manual action is required.",
        _ROLLBACK,
    ),
    State(
        "GiveUpRollback",
        StateType.PASS,
        "Reports the last failed poll's error as the cause of the failure.",
        _ROLLBACK,
    ),
    State(
        "VerifyOutcome",
        StateType.TASK,
        "Checks that all old members have been removed, that the Raft cluster is healthy, and "
        "that traffic reaches the new revision. Voters stay locked, unless raft.reconcile is off.",
        _AFTER,
    ),
    State(
        "VerifyRollback",
        StateType.TASK,
        "Checks that the old Raft cluster is healthy and stable, and that traffic reaches the "
        "old revision. Voters stay locked, unless raft.reconcile is off.",
        _AFTER,
    ),
    State(
        "NotifySucceeded",
        StateType.TASK,
        "Notifies the operator that the revision is deployed.",
        _END,
    ),
    State(
        "NotifyRolledBack",
        StateType.TASK,
        "Notifies the operator that the deployment was rolled back, and why.",
        _END,
    ),
    State(
        "NotifyFailed",
        StateType.TASK,
        "Cleans up safely and reports the failure. Manual action is required if the deployment "
        "had already started.",
        _END,
    ),
    State(
        "SkipOrFail",
        StateType.CHOICE,
        "Handles a conflicting deployment that started after ValidateRequest. Skips the request "
        "if it sets whenBusy to skip, and fails otherwise.",
        _END,
    ),
    State(
        "Deployed",
        StateType.SUCCEED,
        "The new revision is running, and its tasks are the voters.",
        _END,
    ),
    State(
        ROLLED_BACK,
        StateType.FAIL,
        "The old revision is running again. See the cause for details and next steps.",
        _END,
    ),
    State(
        "Failed",
        StateType.FAIL,
        "The deployment could not continue. See the cause for the reason, the current state and "
        "next steps.",
        _END,
    ),
    State(
        "FailedUnheard",
        StateType.FAIL,
        "The deployment failed, and the notification could not be sent. The cause describes the "
        "original failure.",
        _END,
    ),
    State(
        SKIPPED,
        StateType.SUCCEED,
        "Skipped, because another deployment or a freeze was in progress, or because a canary "
        "couldn't compare the data.",
        _END,
    ),
)
"""The states of ``deploy``."""

ROLLING = (
    State(
        "WhichPhase", StateType.CHOICE, "Branches on the deployment's current phase.", DEPLOYMENT
    ),
    *(
        State(name, StateType.TASK, comment, DEPLOYMENT, repeats=True, function=POLL_DEPLOYMENT)
        for name, comment in {
            "Baking": "Makes the first new node the leader if possible, and monitors it while the "
            "old nodes still form a quorum. The deployment fails if that node crashes or makes "
            "the cluster unhealthy.",
            "WaitingForApproval": "No node is replaced until you run `quorumshift approve`. The "
            "cluster stays guarded.",
            "Frozen": "No node is replaced until the freeze ends. The cluster stays guarded.",
        }.items()
    ),
    State(
        "SaveSnapshotAgain",
        StateType.TASK,
        "Retries the snapshot. Until it is saved, no healthy node is replaced.",
        DEPLOYMENT,
        repeats=True,
        function=SAVE_SNAPSHOT,
    ),
    State(
        "RollingBack",
        StateType.TASK,
        "Rolls back to the previous revisions one node at a time, starting with the failed node. "
        "If AWS does not respond, this state waits.",
        _ROLLBACK,
        repeats=True,
        function="PollRollback",
    ),
    State("WasItSuperseded", StateType.CHOICE, "Has a later deployment taken over?", _END),
    State(SUPERSEDED, StateType.FAIL, "A later deployment has taken over.", _END),
    State("IsItHeld", StateType.CHOICE, "Was the deployment halted without a rollback?", _END),
    State(
        "Held",
        StateType.FAIL,
        "The deployment is halted. The periodic reconciler keeps the voters locked. See the "
        "cause for how to continue or roll back.",
        _END,
    ),
)
"""The states that only a guard's ``deploy`` has."""

ROLLING_COMMENTS = {
    "MakeRoom": "Stops the deployment in progress, and waits for its rollback.",
    CREATE_DEPLOYMENT: "Starts the deployment in each ECS service, or finds the one that another "
    "tool started. A retry reuses the deployment from the earlier attempt.",
    POLL_DEPLOYMENT: "Replaces one node at a time. A node is unlocked only when the cluster can "
    "tolerate losing it and no rule blocks it. Reports are built from these polls.",
    "HowIsItGoing": "Checks whether the deployment is in progress, succeeded, was superseded or "
    "must be stopped. It is stopped if the new version fails or the deployment times out.",
    "StopDeployment": "Rolls back to the previous revisions. A deployment started by another "
    "tool is held instead, unless the configuration allows rolling it back.",
    "IsItUndone": "Has the rollback finished?",
    "VerifyOutcome": "Checks that only new tasks vote, and that the Raft cluster is healthy. "
    "Voters stay locked.",
    "VerifyRollback": "Checks that the Raft cluster is healthy and stable again. Voters stay "
    "locked.",
    **dict.fromkeys(
        ("PauseForDeployment", "PauseForRollback"), "Waits before retrying a failed poll."
    ),
}
"""The comments of the ``deploy`` states that behave differently in a guard, by state name."""

REPAIRS = (
    State("BeginRepair", StateType.PASS, "Records the execution's name."),
    State(
        REPAIR,
        StateType.TASK,
        "Removes dead voters, then promotes and locks their replacements. It takes one step at a "
        "time, with the same safety rules as a deployment.",
        repeats=True,
    ),
    State("IsItRepaired", StateType.CHOICE, "Is the repair complete?"),
    State("WaitForRepair", StateType.WAIT, "Waits until the next poll."),
    State(
        "Repaired",
        StateType.SUCCEED,
        "Nothing more can be repaired now, or a deployment has taken over.",
    ),
)
"""The states of a guard's ``handover``."""

HANDOVER = (
    State(
        OBSERVE,
        StateType.TASK,
        "Reads every node's role, replication lag and lock. Nothing is cached from the previous "
        "iteration.",
        repeats=True,
    ),
    State(
        PLAN,
        StateType.TASK,
        "Chooses the next step of the safest handover plan. Moves the votes back to blue if the "
        "deployment was stopped, or if the handover is blocked while blue still has a quorum. "
        "Notifies the operator if the reverse handover is blocked.",
        repeats=True,
    ),
    State(
        "WhatNext",
        StateType.CHOICE,
        "Branches on the plan: run a step, wait, finish, fail, or yield to another deployment.",
    ),
    State(
        ACT,
        StateType.TASK,
        "Runs one step: locks or unlocks a task, adds, promotes or removes a member, or "
        "transfers leadership. Steps are idempotent. If a step gets no response, the cluster is "
        "polled before a retry.",
        repeats=True,
    ),
    State(
        "Settle",
        StateType.WAIT,
        "Pauses before the next poll if the plan says to wait. There is no pause after a step.",
    ),
    State("WhichGoal", StateType.CHOICE, "Did the votes move to green or to blue?"),
    State(
        "AnswerSucceeded",
        StateType.TASK,
        "Checks the cluster again and locks every voter. Reports success to the lifecycle hook if "
        "the blue tasks can safely stop.",
    ),
    State(
        "MayBlueEnd",
        StateType.CHOICE,
        "Did the hook pass, or did the last poll find more steps to run?",
    ),
    State(
        "Conclude",
        StateType.TASK,
        "Ends the handover, and fails any waiting hook if the votes did not move to green. "
        "Between deployments, removes unneeded locks or reports the problem.",
    ),
    State(
        "WasItAskedFor",
        StateType.CHOICE,
        "The blue tasks are the voters. Was that the goal, or did the handover to green fail?",
    ),
    State("HandedOver", StateType.SUCCEED, "The green tasks are the voters, so blue can stop."),
    State(
        "VotesInPlace",
        StateType.SUCCEED,
        "The correct tasks are the voters: blue after a rollback, or the serving tasks between "
        "deployments.",
    ),
    State(
        "Overtaken",
        StateType.SUCCEED,
        "This deployment has already succeeded, or another one is in progress. No voters or "
        "locks were changed.",
    ),
    State("NotHandedOver", StateType.FAIL, "The handover to green failed. See the cause."),
    State(
        "Unanswered",
        StateType.FAIL,
        "The hook's result could not be reported. The watchdog retries once.",
    ),
)
"""The states of ``handover``."""

STATES: Mapping[str, State] = {
    state.name: state for state in (*DEPLOY, *HANDOVER, *ROLLING, *REPAIRS)
}
"""Every state by its name, which is unique across the state machines."""
WAITS = frozenset(state.name for state in DEPLOY if state.type is StateType.WAIT)
"""The states in which ``deploy`` only waits."""
