"""Rules for well-formed values that the CDK or AWS would refuse or misread later."""

from __future__ import annotations

import re

from quorumshift.config.configuration import Configuration
from quorumshift.config.keys import CODEDEPLOY, ECS
from quorumshift.config.schema import CODEDEPLOY_DEFAULTS, Origin
from quorumshift.config.settings import Settings

_IN_ECR = re.compile(r"\d{12}\.dkr[.-]ecr[^/]*\.(?:amazonaws\.com(?:\.cn)?|on\.aws)(?:/|$)(.*)")
_TASK_DEFINITION_BYTES = 64 * 1024
"""Amazon ECS service quotas, "Task definition size"."""
_MOST_SECRETS = 450
"""Each is a resource, and a stack takes 500."""
_FUNCTION_VARIABLES_BYTES = 4096
"""Lambda quotas, "Function environment variables"."""


def check_aws_limits(configuration: Configuration, origin: Origin) -> None:
    """Raise ``InvalidConfiguration`` for the first rule that does not hold."""
    _check_pasted(configuration, origin)
    _check_traffic_config(configuration, origin)
    _check_function_variables(configuration, origin)
    if configuration.names.balancer.startswith("internal-") and not (
        configuration.adopt.load_balancer
    ):
        origin.refuse(
            "service.name",
            'must not begin with "internal-": it names the load balancer too, and AWS reserves '
            "that beginning; choose another name, and keep the ECS service's with names.service",
        )
    if len(configuration.service.health_path) > 1024:  # Elastic Load Balancing's limit
        origin.refuse("service.health_path", "may have 1,024 characters")
    if not configuration.adopt.service:
        _check_task_definition(configuration, origin)


def _check_pasted(configuration: Configuration, origin: Origin) -> None:
    """The console and the browser offer a longer form than the key takes."""
    repository = configuration.names.repository
    if found := _IN_ECR.fullmatch(repository):
        origin.refuse(
            "names.repository",
            f'must be the name alone, "{found[1] or configuration.service.name}", without the '
            "registry's host; for a repository of another account or region, use images.allow",
        )
    if not 2 <= len(repository) <= 256:
        origin.refuse("names.repository", f"must have 2 to 256 characters, not {len(repository)}")
    for alarm in configuration.alarms.own:
        if found := re.fullmatch(r"arn:aws[a-z-]*:cloudwatch:[a-z0-9-]+:\d{12}:alarm:(.+)", alarm):
            origin.refuse("alarms.own", f'must have the name "{found[1]}", not the alarm\'s ARN')
    github = configuration.github.repository
    if github.endswith(".git") or github.startswith("github.com/"):
        origin.refuse(
            "github.repository",
            f'must be <owner>/<repository>, without github.com and .git, not "{github}"',
        )
    if re.search(r"^mailto:|[<>,;]", configuration.notifications.email):
        origin.refuse("notifications.email", "must be one bare address, such as ops@example.com")


def _check_traffic_config(configuration: Configuration, origin: Origin) -> None:
    config = configuration.deployment.config
    if configuration.deployment.engine != CODEDEPLOY:
        return
    if config == "blue-green":
        origin.refuse(
            "deployment.config",
            f'is a strategy of ECS, and needs deployment.engine = "{ECS}"; CodeDeploy calls it '
            f'"{CODEDEPLOY_DEFAULTS[0]}". If a configuration of your own has this name, copy it '
            "to another name",
        )
    if config.startswith("CodeDeployDefault.") and config not in CODEDEPLOY_DEFAULTS:
        origin.refuse(
            "deployment.config",
            f"must be a configuration of your own, or one of {', '.join(CODEDEPLOY_DEFAULTS)}; "
            f'CodeDeploy has no "{config}" for ECS',
        )


def _check_task_definition(configuration: Configuration, origin: Origin) -> None:
    service = configuration.service
    sizes = {
        f"service.environment.{name}": len(f"{name}{value}".encode())
        for name, value in service.environment.items()
    }
    for name in ("command", "health_command"):
        sizes[f"service.{name}"] = len("".join(getattr(service, name)).encode())
    if (size := sum(sizes.values())) > _TASK_DEFINITION_BYTES:
        origin.refuse(
            max(sizes, key=sizes.__getitem__),
            f"is too long: variables and commands have {size:,} bytes, and a task definition may "
            f"have {_TASK_DEFINITION_BYTES:,}; put long texts into the image or a secret",
        )
    if (count := len(service.secrets)) > _MOST_SECRETS:
        origin.refuse("service.secrets", f"may have {_MOST_SECRETS} entries, not {count:,}")
    owners: dict[str, str] = {}
    for variable, secret in service.secrets.items():
        if (other := owners.setdefault(secret, variable)) != variable:
            origin.refuse(
                f"service.secrets.{variable}",
                f'must differ from {other}: both would generate the secret "{secret}"',
            )


def _check_function_variables(configuration: Configuration, origin: Origin) -> None:
    """The ARNs are known only in the account. They count with their shortest length, so nothing is
    refused that would fit."""
    names, account = configuration.names, "us-east-1:123456789012"
    variables = Settings.of(
        configuration,
        deploy=f"arn:aws:states:{account}:stateMachine:{names.deploy}",
        handover=f"arn:aws:states:{account}:stateMachine:{names.handover}",
        topic=f"arn:aws:sns:{account}:{names.topic}",
        repository=f"{account}.dkr.ecr.amazonaws.com/{names.repository}",
        listener=f"arn:aws:elasticloadbalancing:{account}:listener/app/a/{'0' * 33}",
        test_url="http://a.us-east-1.elb.amazonaws.com",
    ).environment()
    size = sum(len(f"{name}{value}".encode()) for name, value in variables.items())
    if size > _FUNCTION_VARIABLES_BYTES:
        lengths = {
            "deployment.freeze": len(configuration.deployment.freezes),
            "images.allow": len(" ".join(configuration.images.allow)),
            "checks": len(str(configuration.checks)),
            "raft.http": len(str(dict(configuration.raft.http))),
            "service.health_path": len(configuration.service.health_path),
            "service.trial_path": len(configuration.service.trial_path),
            "service.websocket_path": len(configuration.service.websocket_path),
        }
        origin.refuse(
            max(lengths, key=lengths.__getitem__),
            f"is too long: the functions' settings have at least {size:,} bytes, and Lambda takes "
            f"{_FUNCTION_VARIABLES_BYTES:,}; shorten it",
        )
