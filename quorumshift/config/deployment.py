"""Declares and checks the tables that say what may be deployed, how, when and by whom."""

import functools
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from quorumshift.config import choices
from quorumshift.config.checks import compute_metric_wait_minutes
from quorumshift.config.cron import check_cron
from quorumshift.config.keys import (
    CHECKED,
    FIXED,
    OPTIONAL_SECRET,
    SAFE,
    VARIABLE,
    Effect,
    key,
    keyword,
    one_of,
)
from quorumshift.config.schema import correct_case
from quorumshift.config.service import looks_secret
from quorumshift.domain.deployment.approval import APPROVALS
from quorumshift.domain.deployment.strategy import MAX_HOOK_MINUTES, get_shift_minutes
from quorumshift.domain.request.freeze import normalize_freeze, parse_freeze
from quorumshift.domain.snapshots.memory import DEFAULT_MEGABYTES

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource


_MAX_BUILD_ARGS_BYTES = 4096
"""Keeps the inline buildspec small."""
PREDEFINED_CONFIGS = tuple(
    f"CodeDeployDefault.ECS{name}"
    for name in (
        "AllAtOnce",
        "Linear10PercentEvery1Minutes",
        "Linear10PercentEvery3Minutes",
        "Canary10Percent5Minutes",
        "Canary10Percent15Minutes",
    )
)
"""Released values of ``deployment.config`` (CodeDeploy User Guide, "Predefined deployment
configurations")."""
_HOST = r"(?=[^/]*[.:]|localhost/)[A-Za-z0-9.-]+(?::[0-9]+)?"
_REPOSITORY = rf"{_HOST}(?:/[a-z0-9._-]+)*/(?:\*|[a-z0-9._-]+)"
_REPOSITORY_DESCRIPTION = (
    "registry/name or the wildcard registry/*, including the registry's hostname"
)
MAX_DEADLINE_MINUTES = 7200
MAX_OWN_ALARMS = 4
"""The limit for ``alarms.own``. CodeDeploy watches ten alarms, and we add three per target
group."""


@functools.cache
def _read_time_zones() -> frozenset[str]:
    """Read IANA's time zone names. AWS doesn't know machine-specific names such as
    ``localtime``."""
    from importlib.resources import files  # imported late: most services use only UTC

    # "Factory" is the database's placeholder for a machine whose zone hasn't been set.
    return frozenset(files("tzdata").joinpath("zones").read_text("utf-8").split()) - {"Factory"}


def _normalize_time_zone(text: str) -> str:
    """Convert a time zone to IANA's spelling, such as ``america/new york`` to
    ``America/New_York``."""
    # Some systems keep copies of the zones in the folders posix/ and right/.
    name = re.sub("^(posix|right)/", "", text).replace(" ", "_")
    return (
        name
        if name == "UTC" or name in _read_time_zones()
        else correct_case(_read_time_zones(), name)
    )


def _normalize_deployment_config(text: str) -> str:
    """Fix the case and spacing of an ECS strategy, such as ``Linear: 10%/1m``, or the case of a
    predefined CodeDeploy configuration. Any other name stays as it is."""
    is_strategy = ":" in text
    return text.lower().replace(" ", "") if is_strategy else correct_case(PREDEFINED_CONFIGS, text)


def _normalize_cron_prefix(text: str) -> str:
    return re.sub(r"(?i)^cron\s*\(", "cron(", text)


def _check_email(address: str) -> None:
    if re.search(r"^mailto:|[<>,;]", address):
        raise ValueError("must be a single plain email address, such as ops@example.com")


def _check_github_repository(repository: str) -> None:
    if repository.endswith(".git") or repository.startswith("github.com/"):
        raise ValueError(
            f'must be <owner>/<repository> without github.com or .git, not "{repository}"'
        )


def _declare_time_zone_key(effect: Effect) -> Any:
    return key(
        "UTC",
        effect=effect,
        pattern=r"[A-Za-z0-9_+/-]{1,50}",
        allowed="a time zone",
        clean=_normalize_time_zone,
    )


@dataclass(frozen=True, slots=True)
class Deployment:
    """``[deployment]``: the deployment engine, traffic shifting, timeouts, approvals and
    freezes."""

    engine: str = key(next(iter(choices.ENGINES)), effect=FIXED, choices=lambda: choices.ENGINES)
    """The mechanism that replaces tasks: ``codedeploy`` for CodeDeploy blue/green deployments,
    ``ecs`` for ECS's built-in blue/green deployments, or ``rolling`` for the guard. A running
    service can only move from ``codedeploy`` to ``ecs``. See docs/blue-green/engines.md."""
    moved_from_codedeploy: bool = key(False, effect=FIXED)
    """Set this to ``true`` when you move a service from CodeDeploy to the ``ecs`` engine, and never
    remove it afterwards."""
    config: str = key(
        "CodeDeployDefault.ECSLinear10PercentEvery1Minutes",
        effect=SAFE,
        pattern=r"[A-Za-z0-9_.:%/+=,@-]{1,100}",
        allowed="a CodeDeploy deployment configuration name or an ECS strategy",
        clean=_normalize_deployment_config,
    )
    """How traffic shifts from blue to green. With the ``ecs`` engine, you can use a strategy such
    as ``blue-green``, ``linear:10%/1m`` or ``canary:10%/5m``. An individual deployment can override
    this key."""
    termination_wait_minutes: int = key(5, effect=SAFE, least=0, most=2880)
    """How long the blue tasks keep running after all traffic has shifted to green. With the ``ecs``
    engine, the maximum is ``hook_minutes`` minus 60, which is 1,380 by default. If you adopt a
    CodeDeploy deployment group, set this to match the group's termination wait time."""
    bake_minutes: int = key(0, effect=SAFE, least=0, most=1440)
    """The bake time for the ``ecs`` engine: how much longer the blue tasks keep running after both
    the traffic and the votes have moved to green."""
    hook_minutes: int = keyword(MAX_HOOK_MINUTES, effect=CHECKED, least=120, most=MAX_HOOK_MINUTES)
    """How long ECS waits for the last lifecycle hook. This must cover ``termination_wait_minutes``,
    any approval, and an hour for the handover. It applies only to a service that the stacks create
    for the ``ecs`` engine."""
    poll_seconds: int = key(30, effect=SAFE, least=5, most=300)
    """How often the Step Functions execution polls the deployment. With a long deadline, it polls
    less often to stay within the execution history quota."""
    deadline_minutes: int = key(180, effect=SAFE, least=10, most=MAX_DEADLINE_MINUTES)
    """The timeout for a whole deployment. When it expires, a blue/green deployment is rolled back,
    and the rollback gets the same amount of time. The timeout must be longer than the traffic
    shift, any metric checks, ``termination_wait_minutes`` and ``bake_minutes`` combined. With the
    guard, the maximum is 720 minutes, and a deployment that times out is held (halted without a
    rollback)."""
    irreversible: bool = key(False, effect=SAFE)
    """Treats deployments as irreversible, meaning that the old version can't read the data that the
    new version writes. An individual deployment can override this key. See
    docs/concepts/irreversible.md."""
    approve: tuple[str, ...] = key((), effect=SAFE, **one_of(APPROVALS))
    """The points at which a deployment waits for manual approval. For blue/green, these are before
    green gets production traffic (``before-traffic``) and before it gets any votes
    (``before-handover``). For the guard, they're before the first node is replaced and after that
    node's bake. An individual deployment can override this key."""
    freeze: tuple[str, ...] = key(
        (),
        effect=SAFE,
        pattern=r"[A-Za-z0-9: -]{1,60}",
        allowed="a range of weekdays or dates (YYYY-MM-DD)",
        dates=True,
        clean=normalize_freeze,
        check=parse_freeze,
    )
    """Periods in which new deployments aren't allowed, such as ``Fri 16:00 - Mon 06:00``,
    ``2026-12-24`` or ``2026-12-23 12:00 - 2027-01-02 08:00``. Rollbacks are always allowed."""
    freeze_time_zone: str = _declare_time_zone_key(effect=SAFE)
    """The IANA time zone for ``freeze``, such as ``Europe/Berlin``."""
    node_minutes: int = keyword(15, effect=SAFE, least=1, most=240)
    """How long the guard allows for replacing one node. If the new task still isn't healthy after
    this time, the guard treats that as evidence of a bad version. If the replacement is delayed for
    any other reason, the guard notifies you. It can't exceed ``deadline_minutes``."""
    node_bake_seconds: int = keyword(300, effect=SAFE, least=0, most=7200)
    """How long the first new node must be a healthy voter before the guard replaces the next node.
    This waiting period (the bake time) doesn't count toward any timeout."""
    roll_back_others: bool | None = keyword(None, effect=SAFE)
    """What the guard does when another tool, such as Terraform, deploys a bad version. If it's
    ``true``, the guard rolls the deployment back. If it's ``false``, the guard holds the
    deployment, which halts it without a rollback. Omitting the key is like ``false``, with two
    exceptions. The guard still rolls back when the old tasks are about to lose their scale-in
    protection, or when the hold is blocking urgent AWS maintenance."""
    replace_due_nodes: bool = keyword(True, effect=SAFE)
    """Replaces voters before AWS stops them, for example for a Fargate task retirement. If it's
    ``false``, you only get a notification."""
    observe_only: bool | None = keyword(None, effect=SAFE)
    """Set this to ``true`` to have the guard monitor and report without protecting the cluster. It
    doesn't lock any tasks, and has no permission to make changes in ECS."""
    options: Any = field(default=None, kw_only=True)
    """The engine's own table, ``[deployment.<engine>]``, if it has one."""

    @property
    def minutes_after_traffic(self) -> int:
        """How long the blue tasks keep running after all traffic has shifted to green."""
        return self.termination_wait_minutes + self.bake_minutes

    @property
    def freezes(self) -> str:
        """The ``freeze`` periods as one string, as the Lambda functions' settings store them."""
        return "; ".join(self.freeze)


@dataclass(frozen=True, slots=True)
class Trial:
    """``[trial]``: a load test that the green tasks must pass before they get production
    traffic."""

    requests: int = key(0, effect=SAFE, least=0, most=10_000)
    """The number of requests to send to ``service.trial_path``. Every request must succeed. If it's
    0, the lifecycle hook sends only a few requests, and doesn't apply ``p99_ms``."""
    seconds: int = key(10, effect=SAFE, least=1, most=60)
    """The duration of the load test."""
    p99_ms: int = key(1000, effect=SAFE, least=1, most=5000)
    """The maximum 99th percentile response time, in milliseconds."""
    listener_seconds: int = keyword(30, effect=SAFE, least=0, most=120)
    """How long a rollback that ignores alarms waits for the test listener to switch from blue to
    green. Other deployments wait until CloudWatch shows that their requests reach green. Either
    wait applies only if you use a load test, ``[[checks]]`` or gRPC, or if the tasks reject direct
    requests. Otherwise, the lifecycle hook tests each green task directly."""


@dataclass(frozen=True, slots=True)
class Alarms:
    """``[alarms]``: the CloudWatch alarms that stop a deployment. For blue/green, the stacks create
    three alarms for each target group, on response time, 5xx responses and unhealthy targets. The
    guard watches only the alarms in ``own``."""

    response_time_seconds: float = key(1.0, effect=SAFE, least=0.001, most=60)
    """The alarm fires when the average response time exceeds this value."""
    failed_percent: float = key(5.0, effect=SAFE, least=0, most=100)
    """The alarm fires when the percentage of 5xx responses exceeds this value. Periods with fewer
    than three 5xx responses don't count. Set it to 100 to keep the alarm from ever firing."""
    unhealthy_hosts: int = key(0, effect=SAFE, least=0, most=8)
    """The alarm fires when the number of unhealthy targets exceeds this value."""
    period_seconds: int = key(60, effect=SAFE, least=60, most=3600)
    """The period of the three alarms. It must be a multiple of 60."""
    evaluation_periods: int = key(2, effect=SAFE, least=1, most=10)
    """The number of consecutive periods that must breach a threshold before its alarm fires."""
    own: tuple[str, ...] = key(
        (),
        effect=CHECKED,
        pattern=r".{1,255}",
        allowed="the name of a CloudWatch alarm",
        any_spaces=True,
    )
    """Your existing alarms that should also stop a deployment. Blue/green supports up to four.
    These alarms must not treat missing data as breaching."""


@dataclass(frozen=True, slots=True)
class Notifications:
    """``[notifications]``: where notifications are sent. quorumshift publishes to an SNS topic when
    a deployment starts, rolls back or ends, when a Step Functions execution fails, and when an
    event can't be delivered."""

    email: str = key(
        "",
        effect=SAFE,
        pattern=r"|[^@\s]+@[^@\s]+\.[^@\s]+",
        allowed="an email address, or empty",
        check=_check_email,
    )
    """An address to subscribe to the topic. The recipient must confirm the subscription."""
    alarms: bool = key(True, effect=SAFE)
    """Sends a notification whenever one of the alarms in ``[alarms]`` fires, including those in
    ``alarms.own``, and even if no deployment is running."""
    slack_secret: str = key("", effect=SAFE, **OPTIONAL_SECRET)
    """A secret that contains the URL of a Slack incoming webhook, to which notifications are
    posted."""
    topic: str = keyword(
        "",
        effect=SAFE,
        pattern="|[A-Za-z0-9_-]{1,100}",
        allowed="the name (not the ARN) of a standard SNS topic, or empty",
    )
    """An existing topic in the same account and region for the guard to publish to. If you omit it,
    the guard creates a topic. The guard doesn't add subscriptions to your topic, so you can't
    combine this key with ``email`` or ``slack_secret``."""


@dataclass(frozen=True, slots=True)
class Schedule:
    """``[schedule]``: redeploys the current revision on a schedule, as a canary that shows whether
    deployments still work. With the guard, a scheduled deployment restarts every node. With
    blue/green, it shifts 10% of the traffic, and then the rest after five minutes. A scheduled
    deployment runs no pre-deploy steps. It's skipped during a freeze or another deployment, and for
    your own server without checksums. It's rejected if the image tag now points to a different
    image in ECR."""

    enabled: bool = key(False, effect=SAFE)
    """Turns on scheduled deployments."""
    expression: str = key(
        "cron(0 4 ? * MON-FRI *)", effect=SAFE, clean=_normalize_cron_prefix, check=check_cron
    )
    """An EventBridge Scheduler ``cron(…)`` expression. The default runs at 04:00 on weekdays.
    ``rate(…)`` isn't supported, because it would start a deployment as soon as the schedule was
    created."""
    time_zone: str = _declare_time_zone_key(effect=SAFE)
    """The IANA time zone for ``expression``, such as ``Europe/Berlin``."""
    window_minutes: int = key(0, effect=SAFE, least=0, most=1440)
    """The flexible time window: the deployment starts up to this many minutes after the scheduled
    time. If it's 0, the deployment starts at the scheduled time."""


@dataclass(frozen=True, slots=True)
class Functions:
    """``[functions]``: settings for quorumshift's Lambda functions."""

    architecture: str = key("arm64", effect=SAFE, **one_of(("arm64", "x86_64")))
    """The instruction set architecture of the Lambda functions."""
    reserve: bool = key(True, effect=SAFE)
    """Reserves two concurrent executions for each blue/green lifecycle hook and for the watchdog
    function, so that a busy account can't delay them. ``quorumshift install`` does so only if the
    account's quota has room. ``cdk deploy`` can't check that, so set this to false if you use it in
    a new account. No safeguard depends on a reservation."""
    snapshot_memory: int = key(DEFAULT_MEGABYTES, effect=SAFE, least=DEFAULT_MEGABYTES, most=10_240)
    """The memory, in MB, of the functions that save, test and restore snapshots. Lambda allocates
    CPU in proportion to memory, so set this to 1769 (a whole vCPU) if your snapshots are larger
    than 2 GB. Some new AWS accounts allow only 512. See docs/guides/recovery.md."""


@dataclass(frozen=True, slots=True)
class Images:
    """``[images]``: which images quorumshift deploys. A deployed image can read the service's
    secrets, so by default it must come from the service's own ECR repository."""

    allow: tuple[str, ...] = key(
        (), effect=CHECKED, pattern=_REPOSITORY, allowed=_REPOSITORY_DESCRIPTION
    )
    """Other repositories to allow, such as ``docker.io/library/nginx``. For blue/green, you must
    refer to their images by digest. An ECR repository in another account must also allow the pull
    in its repository policy. With ``[build]``, your Dockerfile can also pull base images from the
    ECR repositories in this list."""


@dataclass(frozen=True, slots=True)
class Build:
    """``[build]``: an optional CodeBuild project that builds a Git commit for
    ``service.architecture``, and tags the image with the commit hash. A build times out after an
    hour. The ECR repository must have tag immutability turned on. See docs/guides/builds.md."""

    repository: str = key(
        "",
        effect=SAFE,
        pattern=r"|https://github\.com/[A-Za-z0-9_.-]+/[A-Za-z0-9_.-]+",
        allowed="https://github.com/<owner>/<repository>, or empty",
    )
    """The GitHub repository to build. If you omit it, the stacks don't create a CodeBuild
    project."""
    branch: str = key(
        "release", effect=SAFE, pattern=r"[A-Za-z0-9_./-]{1,100}", allowed="a branch name"
    )
    """The release branch. Only its jobs can assume the role in ``[github]``, even if you omit
    ``repository``. It's also built when you start a build manually in CodeBuild."""
    dockerfile: str = key(
        "Dockerfile", effect=SAFE, pattern=r"[A-Za-z0-9_./-]{1,200}", allowed="a path"
    )
    """The path to the Dockerfile from the repository's root, even if you set ``context``."""
    context: str = keyword(
        ".",
        effect=SAFE,
        pattern=r"(?!/|(.*/)?\.\.(/|$))[^\\\n]{1,200}",
        allowed="a relative path inside the repository, with forward slashes",
    )
    """The folder that Docker uses as the build context."""
    target: str = keyword(
        "", effect=SAFE, pattern=r"|[A-Za-z][A-Za-z0-9_.-]{0,127}", allowed="a stage name, or empty"
    )
    """The stage of a multi-stage Dockerfile to build. The default is the last stage."""
    args: Mapping[str, str] = keyword({}, effect=SAFE, names=VARIABLE, verbatim=True)
    """Build arguments, for example ``{PROFILE = "release"}``. Values are passed exactly as written.
    Arguments that look like secrets are rejected unless ``service.not_secret`` lists them."""
    submodules: bool = keyword(False, effect=SAFE)
    """Also checks out the repository's Git submodules."""
    lfs: bool = keyword(False, effect=SAFE)
    """Also downloads the files that are stored in Git LFS."""
    connection: str = keyword(
        "",
        effect=SAFE,
        pattern=r"|arn:aws[a-z-]*:(codeconnections|codestar-connections):[a-z0-9-]+:\d{12}"
        r":connection/[A-Za-z0-9-]+",
        allowed="the ARN of a connection in AWS CodeConnections, or empty",
    )
    """The GitHub connection that CodeBuild uses to clone a private repository."""
    docker_hub_secret: str = keyword("", effect=SAFE, **OPTIONAL_SECRET)
    """A JSON secret with the ``username`` and ``password`` that the build uses to sign in to Docker
    Hub, which throttles anonymous pulls."""
    size: str = keyword(
        "",
        effect=SAFE,
        pattern="|small|medium|large|xlarge|2xlarge",
        allowed="small, medium, large, xlarge or 2xlarge, or empty",
    )
    """The CodeBuild compute type. The default is ``small`` for x86_64 and ``large`` for arm64."""

    @property
    def connection_actions(self) -> list[str]:
        """The IAM actions that using ``connection`` requires. Their prefix must match the ARN,
        which may have the service's former name (aws/aws-cdk#31236 and #38504)."""
        if not self.connection:
            return []
        service = self.connection.split(":")[2]
        verbs = ("GetConnection", "GetConnectionToken", "UseConnection")
        return [f"{service}:{verb}" for verb in verbs]


@dataclass(frozen=True, slots=True)
class GitHub:
    """``[github]``: an IAM role that GitHub Actions jobs can assume to start deployments. See
    docs/guides/github-actions.md."""

    # Both values are part of the role's trust policy. So they may not contain what IAM reads as a
    # wildcard or a variable, and no character after ÿ (IAM API reference, CreateRole,
    # AssumeRolePolicyDocument).
    repository: str = key(
        "",
        effect=SAFE,
        pattern=r"|[A-Za-z0-9_.-]+(@[0-9]+)?/[A-Za-z0-9_.-]+(@[0-9]+)?",
        allowed="<owner>/<repository>, or empty",
        check=_check_github_repository,
    )
    """The repository whose jobs on ``build.branch`` can assume the role, in the same letter case as
    on GitHub. If its OIDC subject has IDs, you can require them, as in ``owner@1/name@2``. If you
    omit this key, the stacks don't create the role."""
    environment: str = key(
        "production",
        effect=SAFE,
        pattern=r"|(?! )(?:(?![*?$])[ -~¡-ÿ]){1,255}(?<! )",
        allowed="an environment name of up to 255 Latin letters, digits and symbols, except *, ? "
        "and $, or empty",
    )
    """The GitHub environment that a job must also use, for example to require a review. ``init``
    writes an empty string, with which a job must use none."""
    register: bool = keyword(False, effect=SAFE)
    """Also lets the role register task definitions that use the tasks' IAM roles. The GitHub action
    needs this to deploy a task definition file. **A job can then run any command with access to the
    service's secrets.**"""


def check(configuration: Configuration, source: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` for the first problem in this module's tables."""
    _check_time_zones(configuration, source)
    _check_alarms(configuration, source)
    _check_deadline(configuration, source)
    _check_build_args(configuration, source)


def _check_build_args(configuration: Configuration, source: ConfigSource) -> None:
    args = configuration.build.args
    for name, value in args.items():
        if looks_secret(name, value) and name not in configuration.service.not_secret:
            source.refuse(
                f"build.args.{name}",
                "looks like a secret, and build arguments are visible in the image and the build "
                "log. Build the image in your own CI instead (see `quorumshift manual builds`). If "
                "it is not a secret, add it to service.not_secret",
            )
    size = sum(len(f"{name}={value}".encode()) for name, value in args.items())
    if size > _MAX_BUILD_ARGS_BYTES:
        source.refuse(
            "build.args",
            f"can total at most {_MAX_BUILD_ARGS_BYTES:,} bytes, but has {size:,}. Move long "
            "values to a file in the repository",
        )


def _check_time_zones(configuration: Configuration, source: ConfigSource) -> None:
    zones = {
        "schedule.time_zone": configuration.schedule.time_zone,
        "deployment.freeze_time_zone": configuration.deployment.freeze_time_zone,
    }
    for name, zone in zones.items():
        if zone != "UTC" and zone not in _read_time_zones():
            source.refuse(
                name, f'must be a time zone such as "UTC" or "Europe/Berlin", not "{zone}"'
            )


def _check_alarms(configuration: Configuration, source: ConfigSource) -> None:
    own_alarms = configuration.alarms.own
    period = configuration.alarms.period_seconds
    for alarm in own_alarms:
        if match := re.fullmatch(r"arn:aws[a-z-]*:cloudwatch:[a-z0-9-]+:\d{12}:alarm:(.+)", alarm):
            source.refuse("alarms.own", f'must list alarm names, not ARNs. Use "{match[1]}"')
    if period % 60:  # load balancers send their metrics once a minute
        source.refuse("alarms.period_seconds", f"must be a multiple of 60, not {period}")


def _check_deadline(configuration: Configuration, source: ConfigSource) -> None:
    """Check that the deadline exceeds the minutes that a deployment spends shifting traffic,
    waiting for metrics and keeping the blue tasks."""
    deployment = configuration.deployment
    wait = deployment.minutes_after_traffic
    deadline = deployment.deadline_minutes
    shift = get_shift_minutes(deployment.config)
    metric_wait = compute_metric_wait_minutes(configuration.checks)
    needed = shift + metric_wait + wait
    if needed >= deadline:
        source.refuse(
            "deployment.deadline_minutes",
            f"must be more than {needed}, not {deadline}. The traffic shift takes {shift} minutes "
            f"(deployment.config), and the old tasks then keep running for {wait} minutes "
            "(termination_wait_minutes and bake_minutes)"
            + (f". Metric checks can take another {metric_wait} minutes" if metric_wait else ""),
        )
