"""Words the heading of a finished deployment's page: its outcome and the cause, on one line.

The heading comes first on the page, and the lines below it add to it without repeating it: the
error name, and the details of the cause. The full title, which names the versions, is in the
"Deployment" table.
"""

from quorumshift.domain.deployment.alarm_versions import add_version_clause
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.progress import Progress
from quorumshift.report.render.record import format_full_title

_ALARM_ERROR = "AlarmRang"
SHORT_CAUSES = {
    "InvalidRequest": "the request is invalid",
    "DeploymentActive": "another deployment is in progress",
    "DeploymentsFrozen": "deployments are frozen",
    "NothingToRollBack": "the latest release isn't serving",
    "BuildFailed": "the image build failed",
    "MissingResource": "an AWS resource is missing",
    "ClusterUnsafe": "the cluster is unhealthy",
    "ClusterUnsettled": "the cluster didn't become healthy in time",
    "SnapshotFailed": "the snapshot couldn't be saved",
    "PreDeployFailed": "a pre-deploy step failed",
    "DeploymentRefused": "the deployment couldn't be started",
    _ALARM_ERROR: "an alarm fired",
    "CheckFailed": "a lifecycle hook failed",
    "CheckNotMade": "a lifecycle hook couldn't reach AWS",
    "ClusterInDanger": "the cluster became unhealthy",
    "ClusterUnsupported": "the cluster's setup isn't supported",
    "CopyNotWhole": "a new node has a problem with its data",
    "DataLost": "a task crashed with the only copy of some data",
    "DeadlinePassed": "the deployment timed out",
    "LocksRunOut": "the locks couldn't be renewed",
    "NodeNotReplaced": "a new node didn't become healthy in time",
    "NotApproved": "the approval timed out",
    "OwnCheckFailed": "a custom check failed",
    "Rejected": "an operator rejected the deployment",
    "ReplacedByAnother": "a newer deployment took over",
    "RolloutFailed": "AWS marked the deployment as failed",
    "StoppedByRequest": "an operator stopped the deployment",
    "StoppedForAnother": "another deployment preempted this one",
    "TasksDoNotStart": "the new tasks kept exiting",
    "TwinsStarted": "two tasks started with the same member ID",
    "VoterCrashed": "a new voter crashed, halted or was full",
    "VoterUnhealthy": "a new voter became unhealthy",
    "DeploymentHeld": "the guard stopped replacing nodes",
    "TrafficAstray": "traffic isn't reaching the expected version",
    "CannotRollBack": "the deployment can't be rolled back",
    "RollbackFailed": "the rollback didn't finish",
    "ClientError": "AWS rejected an API call",
    "Transient": "AWS didn't respond",
}
"""Error name → its meaning in docs/reference/troubleshooting.md, as a short clause."""


def format_heading(record: ExecutionRecord, progress: Progress) -> str:
    """Return a heading such as ``Rolled back: an alarm fired on the new version``. Without an
    error, the record's title is short enough."""
    if not record.error:
        return format_full_title(record)
    cause = SHORT_CAUSES.get(record.error, record.error)
    if record.error == _ALARM_ERROR:
        cause = add_version_clause(cause, progress.alarm_version)
    return f"{record.result_name}: {cause}"


def remove_repeated_cause(error: str, cause: str) -> str:
    """Remove an opening clause such as ``an alarm fired:`` if the heading already has it."""
    clause = SHORT_CAUSES.get(error)
    return cause.removeprefix(f"{clause}: ") if clause else cause
