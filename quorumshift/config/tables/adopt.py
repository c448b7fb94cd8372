"""The table ``[adopt]``: what exists already, given by its id instead of being made.

Its docstrings become docs/configuration.md.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any

from quorumshift.config.keys import SECRET, VARIABLE, key, keyword

_JSON_KEY = r"[A-Za-z0-9_.-]{1,100}"
_ADDRESS = r"(?:(?:25[0-5]|2[0-4]\d|1?\d?\d)\.){3}(?:25[0-5]|2[0-4]\d|1?\d?\d)"
_ROLE = r"arn:aws[a-z-]*:iam::\d{12}:role/[A-Za-z0-9+=,.@_/-]{1,512}"
_NOT_CHECKED = ("load_balancer_dns_name", "secrets", "vpc_ranges")


def _optional(pattern: str, says: str) -> Any:
    return key("", pattern=f"|{pattern}", says=f"{says}, or empty")


def _id(kind: str) -> dict[str, str]:
    return {"pattern": f"{kind}-[0-9a-f]{{8,17}}", "says": f"{kind}-… as AWS writes it"}


def _arn(service: str, resource: str, says: str) -> Any:
    return _optional(rf"arn:aws[a-z-]*:{service}:[a-z0-9-]*:\d{{12}}:{resource}", says)


def _elastic(resource: str, says: str) -> Any:
    return _arn("elasticloadbalancing", resource, f"the ARN of {says}")


def _listener() -> Any:
    resource = "listener/app/[A-Za-z0-9-]{1,32}/[0-9a-f]{16}/[0-9a-f]{16}"
    return _elastic(resource, "one of its listeners")


def _target_group() -> Any:
    return _elastic("targetgroup/[A-Za-z0-9-]{1,32}/[0-9a-f]{16}", "a target group")


def _role() -> Any:
    return _optional(_ROLE, "the ARN of a role")


@dataclass(frozen=True, slots=True)
class Adopt:
    """``[adopt]``: what exists already (docs/adopting.md). The stacks create whatever is empty
    here. Some keys need others; an error names the missing one."""

    vpc: str = _optional(**_id("vpc"))
    """For tasks, functions and load balancer."""
    vpc_ranges: tuple[str, ...] = keyword(
        (), pattern=rf"{_ADDRESS}/(?:[89]|[12]\d|3[0-2])", says="an IPv4 range such as 10.0.0.0/16"
    )
    """With ``load_balancer.internal``: the VPC's address ranges, from which users may connect."""
    private_subnets: tuple[str, ...] = key((), **_id("subnet"))
    """For tasks and functions, with a way out through NAT. Two or more; use three zones."""
    public_subnets: tuple[str, ...] = key((), **_id("subnet"))
    """Two or more, for a public load balancer that the stacks create."""
    outgoing_addresses: tuple[str, ...] = key((), pattern=_ADDRESS, says="an IPv4 address")
    """Those of the VPC's NAT gateways: only they reach the test listener of a public load
    balancer."""
    tasks_security_group: str = _optional(**_id("sg"))
    """For the tasks."""
    functions_security_group: str = _optional(**_id("sg"))
    """For the functions that query nodes."""
    cluster: bool = key(False)
    """The ECS cluster ``names.cluster`` exists."""
    load_balancer: str = _elastic(
        "loadbalancer/app/[A-Za-z0-9-]{1,32}/[0-9a-f]{16}", "an Application Load Balancer"
    )
    """In ``vpc``. Unless you name listeners, it gets two more."""
    load_balancer_dns_name: str = _optional(r"[A-Za-z0-9.-]{4,253}", "its DNS name")
    """How the functions reach the test listener."""
    load_balancer_security_group: str = _optional(**_id("sg"))
    """The load balancer's."""
    production_listener: str = _listener()
    """Its default action forwards to one of the target groups. With the engine ``ecs`` it may be
    shared: a rule for ``load_balancer.host`` is added."""
    test_listener: str = _listener()
    """The listener that only the hooks use."""
    blue_target_group: str = _target_group()
    """Of type ``ip``; name both or none. Their health checks and cookies stay."""
    green_target_group: str = _target_group()
    """The other one."""
    service: bool = key(False)
    """The ECS service ``names.service`` exists. Its live revision defines the tasks;
    ``scaling.enabled`` must be false."""
    deployment_group: bool = keyword(False)
    """CodeDeploy's ``names.application`` and ``names.deployment_group`` exist. The group keeps its
    settings; each deployment adds our alarms and the automatic rollback."""
    task_role: str = _role()
    """The role of the service's tasks."""
    execution_role: str = _role()
    """The role that ECS starts the tasks with."""
    hook_roles: tuple[str, ...] = key((), pattern=_ROLE, says="the ARN of a role")
    """With the engine ``ecs``: the roles with which ECS calls your own lifecycle hooks."""
    secrets: Mapping[str, str] = key(
        {},
        names=VARIABLE,
        pattern=f"(?:{SECRET})(?:#{_JSON_KEY})?",
        says="the name or the ARN of a secret, and #key for one key of its JSON",
    )
    """Variable of the container → secret. A KMS key of your own must let the execution role
    decrypt."""

    def secret(self, variable: str) -> tuple[str, str]:
        """Name or ARN of a variable's secret, and the key in its JSON (empty: the whole text)."""
        which, _, part = self.secrets[variable].partition("#")
        return which, part

    @property
    def looked_for(self) -> tuple[str, ...]:
        """The keys with a value that ``quorumshift doctor`` looks for in the account."""
        given = (one.name for one in fields(self) if getattr(self, one.name))
        return tuple(name for name in given if name not in _NOT_CHECKED)

    @property
    def subnets(self) -> tuple[str, ...]:
        """All subnets."""
        return (*self.private_subnets, *self.public_subnets)

    @property
    def security_groups(self) -> tuple[str, ...]:
        """All security groups that are given."""
        all_three = (
            self.tasks_security_group,
            self.functions_security_group,
            self.load_balancer_security_group,
        )
        return tuple(one for one in all_three if one)
