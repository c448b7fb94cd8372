"""Lists the ARNs of one guard's resources, for its policies.

Each has its whole name: ``etcd-*`` would also match a team's ``etcd-backup``, and all of the guard
``etcd-staging``. ``tests/install/test_policies.py`` compares them with the templates.
"""

from __future__ import annotations

from quorumshift.config import Configuration
from quorumshift.config.settings import bootstrap_table, evidence_group, guard_table
from quorumshift.function_specs import specs_of
from quorumshift.names import KEEP, RECONCILE, SLACK

_KEPT_OF_A_NAME = 24
"""CloudFormation cuts the stack's name short in the names that it generates."""
_RANDOM_END = "-????????????*"
"""Such a name ends with twelve random characters or more."""
_RULES = ("tasks", "service", "deploy-ended", "handover-ended", "retirement", "draining")
_ALARMS = ("deploy-failed", "deploy-late", "handover-failed", "handover-late")


class GuardArns:
    """``prefix``: any ARN of the account and region, as ``Account.arn`` makes it."""

    def __init__(self, configuration: Configuration, prefix: str) -> None:
        _, self._partition, _, self._region, self._account, *_ = prefix.split(":")
        self._configuration = configuration
        self._names = configuration.names
        self._specs = specs_of(configuration)

    def of(self, service: str, form: str, *names: str) -> list[str]:
        """Return an ARN for each name. ``form``: the ARN's last part, with ``{}`` for the name."""
        is_global = service in ("iam", "s3") or form.startswith("dashboard/")
        region = "" if is_global else self._region
        account = "" if service == "s3" else self._account
        start = f"arn:{self._partition}:{service}:{region}:{account}:"
        return [start + form.format(name) for name in names]

    def generated_roles(self, stack: str) -> list[str]:
        """Return the pattern of the roles that CloudFormation names for a stack."""
        return self.of("iam", "role/{}", f"{_generated(stack)}{_RANDOM_END}")

    def roles(self) -> list[str]:
        """Return the roles of the guard's stack."""
        roles = self.generated_roles(self._names.stack)
        if self._configuration.github.repository:
            roles += self.of("iam", "role/{}", self._names.github_role(self._region))
        return roles

    def functions(self, *which: str) -> list[str]:
        """Return these functions, or all."""
        return self.of("lambda", "function:{}", *map(self._names.function, which or self._specs))

    def versions(self) -> list[str]:
        """Return the layer, and the functions' versions that have settings for events."""
        (layer,) = self.of("lambda", "layer:{}-libraries", self._names.root)
        called = self.functions(*(name for name in (RECONCILE, KEEP, SLACK) if name in self._specs))
        return [layer, *(f"{arn}:*" for arn in (layer, *called))]

    def log_groups(self) -> list[str]:
        """Return the log groups. Most actions need ``:*`` after each."""
        names = self._names
        groups = sorted({spec.log_group(names) for spec in self._specs.values()})
        groups += [evidence_group(names.store), f"/aws/vendedlogs/states/{names.root}"]
        if self._configuration.build.repository:
            groups.append(names.build_log_group)
        return self.of("logs", "log-group:{}", *groups)

    def machines(self) -> list[str]:
        """Return the state machines."""
        names = self._names
        return self.of("states", "stateMachine:{}", names.deploy, names.handover, names.pings)

    def executions(self) -> list[str]:
        """Return the executions that commands read."""
        return self.of("states", "execution:{}:*", self._names.deploy, self._names.handover)

    def rules(self) -> list[str]:
        """Return the rules of EventBridge."""
        return self.of("events", "rule/{}", *(f"{self._names.root}-{rule}" for rule in _RULES))

    def schedules(self) -> list[str]:
        """Return the schedules."""
        names = [self._names.reconciler, self._names.pings]
        if self._configuration.schedule.enabled:
            names.append(self._names.canary)
        if self._configuration.raft.snapshot_days:  # also to remove it
            names.append(self._names.backup)
        return self.of("scheduler", "schedule/default/{}", *names)

    def tables(self) -> list[str]:
        """Return the tables."""
        names = [guard_table(self._names.store)]
        if self._configuration.raft.bootstrap_port:
            names.append(bootstrap_table(self._names.store))
        return self.of("dynamodb", "table/{}", *names)

    def alarms(self) -> list[str]:
        """Return the alarms."""
        names = self._names
        of_machines = (f"{names.root}-{alarm}" for alarm in _ALARMS)
        return self.of("cloudwatch", "alarm:{}", *of_machines, names.undelivered, names.unguarded)

    def dashboard(self) -> list[str]:
        """Return the dashboard."""
        return self.of("cloudwatch", "dashboard/{}", self._names.dashboard(self._region))

    def project(self) -> list[str]:
        """Return the build project, if there is one."""
        if not self._configuration.build.repository:
            return []
        return self.of("codebuild", "project/{}", self._names.project)

    def snapshots(self) -> list[str]:
        """Return the pattern of the bucket for snapshots, if there is one."""
        if not self._configuration.raft.snapshot_days:
            return []
        return self.of("s3", "{}snapshotbucket*", _generated(self._names.stack))

    def packages(self, form: str = "{}") -> list[str]:
        """Return the bucket of ``install``, or with another ``form`` its objects."""
        return self.of("s3", form, f"{self._names.root}-guard-{self._account}-{self._region}")

    def services(self, form: str = "service/{}") -> list[str]:
        """Return the ECS services, or with another ``form`` their deployments."""
        services = self._configuration.ecs_services
        return self.of("ecs", form, *(f"{self._names.cluster}/{name}" for name in services))


def _generated(stack: str) -> str:
    return f"{stack}-"[:_KEPT_OF_A_NAME] + "*"
