"""Names the functions, their modules, and the AWS resources of a service.

The states of the state machines are in ``quorumshift/states.py``.
"""

import re
from dataclasses import dataclass, fields

HOOKS = (
    "BeforeInstall",
    "AfterInstall",
    "AfterAllowTestTraffic",
    "BeforeAllowTraffic",
    "AfterAllowTraffic",
)
"""The CodeDeploy lifecycle events that invoke our hooks, in order."""
WATCHDOG = "Watchdog"
RECONCILE = "Reconcile"
KEEP = "Keep"
EVENT_HANDLERS = (WATCHDOG, RECONCILE, KEEP)
"""The functions that EventBridge calls."""
WAKE = "Wake"
"""The function that wakes the ``deploy`` state machine early from a wait."""
RECOVER = "Recover"
"""The function that `quorumshift recover` calls."""
SLACK = "Slack"
"""The function that posts messages to Slack."""
RELEASE_LOCKS = "ReleaseLocks"
"""The function that CloudFormation calls when it deletes a guard's stack."""
_ALARM_METRICS = ("response-time", "failed-requests", "unhealthy-hosts")
"""The metrics that the alarms of each target group watch."""
PING = {"quorumshift": "ping"}
"""The event that keeps a function active. The handler returns at once."""
WATCH = "watch"
"""The name prefix of an execution that only observes the voters after a deployment."""
GUARD_DESCRIPTION_SUFFIX = "the guard of its rolling deployments"
"""The end of a guard stack's description, which is the same in every release."""
BLUE_GREEN_DESCRIPTION_SUFFIX = "its blue/green deployments"
"""The end of a blue/green deployment stack's description."""
CDK_PATH_KEY = "quorumshift:path"
"""The template metadata key for the path of a guard's stack in the CDK app."""
GUARD_CONFIG_KEY = "quorumshift:configuration"
"""The template metadata key for a guard's configuration."""
BLUE_GREEN_CONFIG_KEY = "quorumshift:blue-green-configuration"
"""The template metadata key for a blue/green configuration. If it shared the guard's key, the CLI
would mistake the stack for a guard."""
VARIABLES = "variables"
"""The key with which a command asks ``Observe`` for its settings instead of an observation."""
LAUNCHERS = "launchers"
MISSING_ENDPOINT = "missingEndpoint"
"""The key with which a command asks ``Observe`` for the versions of the tasks' launchers."""
TRY_CLIENT_SECRET = "tryClientSecret"
"""The key with which ``doctor`` has ``Observe`` log in with the applications' secret."""
REVISIONS_IN_USE = "revisionsInUse"
"""The key with which a stack update asks ``Observe`` which revisions must stay able to start."""
TRY_HEALTH_CHECK = "tryHealthCheck"
"""The key with which a stack update has ``Observe`` send a new health check to every task."""
MIGRATE = "migrate"
"""The event key with which a stack has the guard's reconciler fill and test its DynamoDB table."""
IS_NEW_STACK = "first"
"""Set in a ``MIGRATE`` event if the stack is new, so any evidence log is an earlier guard's."""


def to_kebab_case(name: str) -> str:
    """Convert a name such as ``VerifyRaft`` to ``verify-raft``."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "-", name).lower()


def to_snake_case(name: str) -> str:
    """Convert a name such as ``VerifyRaft`` to ``verify_raft``."""
    return to_kebab_case(name).replace("-", "_")


def get_handler_module(function: str) -> str:
    """Return a function's default handler module, such as ``tasks.hooks.before_install``."""
    return (
        f"tasks.hooks.{to_snake_case(function)}"
        if function in HOOKS
        else f"tasks.{to_snake_case(function)}"
    )


@dataclass(frozen=True, slots=True)
class Names:
    """The names of one service's resources in AWS.

    They're derived from ``root``, which is ``service.name`` in the configuration. The other fields
    are the keys of ``[names]``, which documents them. ``service`` is the ECS service's name.
    """

    root: str
    service: str = ""
    cluster: str = ""
    family: str = ""
    application: str = ""
    deployment_group: str = ""
    repository: str = ""
    topic: str = ""
    by_guard: bool = False
    by_region: bool = False

    def __post_init__(self) -> None:
        """Give each empty name its default, which is usually ``root``."""
        defaults = {"cluster": f"{self.root}-cluster", "topic": f"{self.root}-deployments"}
        for field in fields(self):
            if getattr(self, field.name) == "":
                object.__setattr__(self, field.name, defaults.get(field.name, self.root))

    @property
    def guard(self) -> str:
        """The guard's name if ``by_guard`` is set, or an empty string. It overrides the ECS
        service's name in ``store``, because two ECS clusters can have services with the same
        name."""
        return self.root if self.by_guard else ""

    @property
    def store(self) -> str:
        """The name that the DynamoDB tables, the evidence log and the metrics are named after."""
        return self.guard or self.service

    @property
    def stack(self) -> str:
        """The name of the CloudFormation stack that deploys or guards the service."""
        return f"{self.root}-deployment"

    @property
    def project(self) -> str:
        """The name of the CodeBuild project."""
        return f"{self.root}-build"

    @property
    def first_image(self) -> str:
        """The name of the temporary stack and CodeBuild project that build the first image."""
        return f"{self.root}-first-image"

    @property
    def build_log_group(self) -> str:
        """The name of the CodeBuild project's log group."""
        return f"/aws/codebuild/{self.project}"

    @property
    def deploy(self) -> str:
        """The name of the state machine that deploys."""
        return f"{self.root}-deploy"

    @property
    def handover(self) -> str:
        """The name of the state machine that moves the votes."""
        return f"{self.root}-handover"

    @property
    def pings(self) -> str:
        """The name of the state machine that keeps idle Lambda functions active, and of its
        schedule."""
        return f"{self.root}-pings"

    @property
    def shared_logs(self) -> str:
        """The log group that a guard's functions share."""
        return f"/aws/lambda/{self.root}-functions"

    @property
    def canary(self) -> str:
        """The name of the schedule that redeploys the current revision."""
        return f"{self.root}-canary"

    @property
    def backup(self) -> str:
        """The name of the schedule that saves snapshots."""
        return f"{self.root}-daily-snapshot"

    @property
    def reconciler(self) -> str:
        """The name of the schedule that invokes the periodic reconciler (the ``Keep`` function)."""
        return f"{self.root}-keeper"

    @property
    def unguarded(self) -> str:
        """The alarm that fires when the periodic reconciler cannot guard the quorum."""
        return f"{self.root}-unguarded"

    @property
    def balancer(self) -> str:
        """The name of the load balancer."""
        return self.root

    @property
    def blue(self) -> str:
        """The target group that serves first. The two swap roles with every deployment."""
        return f"{self.root}-blue"

    @property
    def green(self) -> str:
        """The name of the target group that is empty at first."""
        return f"{self.root}-green"

    @property
    def undelivered(self) -> str:
        """The queue of events that could not be delivered."""
        return f"{self.root}-undelivered"

    @property
    def memory_alarm(self) -> str:
        """The alarm for a task that is running out of memory."""
        return f"{self.root}-memory"

    @property
    def waits(self) -> str:
        """The SQS queue in which a waiting ``deploy`` execution leaves its task token, so that the
        ``Wake`` function can end the wait early."""
        return f"{self.root}-waits"

    @property
    def hook_prefix(self) -> str:
        """The name prefix of the hooks' Lambda functions."""
        return f"{self.root}-"

    def function(self, name: str) -> str:
        """Return a Lambda function's name in AWS, such as ``shop-verify-raft`` for
        ``VerifyRaft``."""
        return f"{self.root}-{to_kebab_case(name)}"

    @property
    def alarms(self) -> tuple[str, ...]:
        """The names of the built-in alarms that stop deployments, one per target group and
        metric."""
        return tuple(
            f"{group}-{metric}" for group in (self.blue, self.green) for metric in _ALARM_METRICS
        )

    def dashboard(self, region: str) -> str:
        """Return the CloudWatch dashboard's name. Dashboards are global to an account, so
        ``by_region`` appends the region."""
        return f"{self.root}-{region}" if self.by_region else self.root

    def github_role(self, region: str) -> str:
        """Return the name of the IAM role for GitHub Actions. Roles are global to an account, so
        ``by_region`` appends the region."""
        return f"{self.root}-github-{region}" if self.by_region else f"{self.root}-github"

    def secret(self, name: str) -> str:
        """Return a secret's name in Secrets Manager."""
        return f"{self.root}/{name}"
