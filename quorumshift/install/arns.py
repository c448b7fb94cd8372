"""Lists the ARNs of one guard's resources, for its IAM policies.

The ARNs use full names, because ``etcd-*`` would also match a team's ``etcd-backup``, and every
resource of a guard named ``etcd-staging``. ``guard_tests/cli/install/test_policies.py`` compares
them with the templates.
"""

from quorumshift.config import Configuration
from quorumshift.config.settings import bootstrap_table, evidence_group, guard_table
from quorumshift.function_specs import build_configured_specs
from quorumshift.names import KEEP, RECONCILE, SLACK

_STACK_PREFIX_LENGTH = 24
"""CloudFormation truncates the stack's name in the resource names that it generates."""
_RANDOM_SUFFIX = "-????????????*"
"""A generated name ends with at least twelve random characters."""
_RULES = (
    "own-alarms",
    "tasks",
    "service",
    "deploy-ended",
    "handover-ended",
    "retirement",
    "draining",
)
_ALARMS = ("deploy-failed", "deploy-late", "handover-failed", "handover-late")


class GuardArns:
    """Builds the ARNs for each kind of resource that a guard has.

    ``prefix`` is any ARN in the guard's account and region, such as one from ``Account.arn``.

    In ``Names``, ``root`` is ``service.name``, and ``store`` is the name from which the DynamoDB
    tables and the evidence log are named.
    """

    def __init__(self, configuration: Configuration, prefix: str) -> None:
        _, self._partition, _, self._region, self._account, *_ = prefix.split(":")
        self._configuration = configuration
        self._names = configuration.names
        self._specs = build_configured_specs(configuration)

    def build(self, service: str, template: str, *names: str) -> list[str]:
        """Return an ARN for each name. ``template`` is the resource part, with ``{}`` for the
        name."""
        is_global = service in ("iam", "s3") or template.startswith("dashboard/")
        region = "" if is_global else self._region
        account = "" if service == "s3" else self._account
        start = f"arn:{self._partition}:{service}:{region}:{account}:"
        return [start + template.format(name) for name in names]

    def generated_roles(self, stack: str) -> list[str]:
        """Return the pattern of the roles that CloudFormation names for a stack."""
        return self.build(
            "iam", "role/{}", f"{_build_generated_name_pattern(stack)}{_RANDOM_SUFFIX}"
        )

    def roles(self) -> list[str]:
        """Return the roles of the guard's stack."""
        roles = self.generated_roles(self._names.stack)
        if self._configuration.github.repository:
            roles += self.build("iam", "role/{}", self._names.github_role(self._region))
        return roles

    def functions(self, *names: str) -> list[str]:
        """Return the ARNs of the named Lambda functions, or of all of them by default."""
        return self.build("lambda", "function:{}", *map(self._names.function, names or self._specs))

    def layer_and_versions(self) -> list[str]:
        """Return the ARNs of the Lambda layer, its versions, and the versions of the functions that
        have settings for asynchronous invocation.

        ``KEEP`` is the periodic reconciler.
        """
        (layer,) = self.build("lambda", "layer:{}-libraries", self._names.root)
        event_handlers = self.functions(
            *(name for name in (RECONCILE, KEEP, SLACK) if name in self._specs)
        )
        return [layer, *(f"{arn}:*" for arn in (layer, *event_handlers))]

    def log_groups(self) -> list[str]:
        """Return the log groups. Most actions need ``:*`` after each."""
        names = self._names
        groups = sorted({spec.log_group(names) for spec in self._specs.values()})
        groups += [evidence_group(names.store), f"/aws/vendedlogs/states/{names.root}"]
        if self._configuration.build.repository:
            groups.append(names.build_log_group)
        return self.build("logs", "log-group:{}", *groups)

    def state_machines(self) -> list[str]:
        names = self._names
        return self.build("states", "stateMachine:{}", names.deploy, names.handover, names.pings)

    def executions(self) -> list[str]:
        """Return the executions that commands read."""
        return self.build("states", "execution:{}:*", self._names.deploy, self._names.handover)

    def rules(self) -> list[str]:
        """Return the ARNs of the EventBridge rules."""
        return self.build("events", "rule/{}", *(f"{self._names.root}-{rule}" for rule in _RULES))

    def schedules(self) -> list[str]:
        """Return the ARNs of the EventBridge Scheduler schedules.

        ``pings`` keeps idle Lambda functions active. ``canary`` redeploys the current revision, and
        is unrelated to the canary node of a bake.
        """
        names = [self._names.reconciler, self._names.pings]
        if self._configuration.schedule.enabled:
            names.append(self._names.canary)
        if self._configuration.raft.snapshot_days:  # even if not daily, to allow its removal
            names.append(self._names.backup)
        return self.build("scheduler", "schedule/default/{}", *names)

    def tables(self) -> list[str]:
        """Return the ARNs of the DynamoDB tables."""
        names = [guard_table(self._names.store)]
        if self._configuration.raft.bootstrap_port:
            names.append(bootstrap_table(self._names.store))
        return self.build("dynamodb", "table/{}", *names)

    def alarms(self) -> list[str]:
        names = self._names
        state_machine_alarms = (f"{names.root}-{alarm}" for alarm in _ALARMS)
        return self.build(
            "cloudwatch",
            "alarm:{}",
            *state_machine_alarms,
            names.undelivered,
            names.unguarded,
            names.memory_alarm,
        )

    def dashboard(self) -> list[str]:
        return self.build("cloudwatch", "dashboard/{}", self._names.dashboard(self._region))

    def project(self) -> list[str]:
        """Return the build project, if there is one."""
        if not self._configuration.build.repository:
            return []
        return self.build("codebuild", "project/{}", self._names.project)

    def snapshot_bucket(self) -> list[str]:
        """Return the pattern of the bucket for snapshots, if there is one."""
        if not self._configuration.raft.snapshot_days:
            return []
        return self.build(
            "s3", "{}snapshotbucket*", _build_generated_name_pattern(self._names.stack)
        )

    def package_bucket(self, template: str = "{}") -> list[str]:
        """Return the ARN of the bucket that ``install`` uploads to, or with ``{}/*`` its
        objects."""
        return self.build(
            "s3", template, f"{self._names.root}-guard-{self._account}-{self._region}"
        )

    def services(self, template: str = "service/{}") -> list[str]:
        """Return the ARNs of the ECS services, or with another ``template`` their deployments."""
        services = self._configuration.ecs_services
        return self.build("ecs", template, *(f"{self._names.cluster}/{name}" for name in services))


def _build_generated_name_pattern(stack: str) -> str:
    """Return a wildcard for the resource names that CloudFormation generates in a stack."""
    return f"{stack}-"[:_STACK_PREFIX_LENGTH] + "*"
