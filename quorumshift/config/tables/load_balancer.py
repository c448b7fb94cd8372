"""The table about the load balancer. Its docstrings become docs/configuration.md."""

from __future__ import annotations

import re
from dataclasses import dataclass

from quorumshift.config.keys import PORT, key, keyword

REDIRECTING_PORT = 80
"""The port of the listener that sends users from HTTP to HTTPS."""
GRPC_HEALTH_METHOD = "/AWS.ALB/healthcheck"
"""What the load balancer calls to check a gRPC target. No server has this method, so every server
that runs answers it at once, also without a quorum."""
GRPC_TRIAL_METHOD = "/grpc.health.v1.Health/Check"
"""What the hooks call through gRPC target groups, unless ``service.trial_path`` names a method."""


def passes_success(codes: str) -> bool:
    """Whether a target group's matcher, such as ``200,302`` or ``200-399``, takes a status of 200
    to 299. It takes none below 200."""
    return any(int(code) < 300 for code in re.findall(r"\d+", codes))


def passes_success_only(codes: str) -> bool:
    """Whether it takes no other status."""
    return all(int(code) < 300 for code in re.findall(r"\d+", codes))


@dataclass(frozen=True, slots=True)
class LoadBalancer:
    """``[load_balancer]``: listeners, health checks and cookies. With HTTPS, port 80 of a created
    load balancer redirects to the production listener."""

    certificate: str = key(
        "",
        pattern=r"|arn:aws[a-z-]*:acm:[a-z0-9-]+:\d{12}:certificate/[0-9a-f-]{36}",
        says="the ARN of a certificate in AWS Certificate Manager, or empty",
    )
    """For the listeners that the stacks create, in their region. It and ``host`` are required
    unless ``plain_http`` is set. The hooks accept only a public authority."""
    host: str = key(
        "",
        pattern=r"|(?=.{4,253}$)([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z][a-z0-9-]{0,61}[a-z0-9]",
        says="a host name in small letters, such as play.example.com, or empty",
    )
    """The name that users connect to, and that the certificate is for."""
    plain_http: bool = key(False)
    """The listeners speak HTTP, which everybody on the way can read; no certificate or host is
    needed."""
    internal: bool = keyword(False)
    """Only the VPC reaches the load balancer; with ``discovery.cloud_map`` it also reaches
    ``service.port`` of the tasks. Choose it at the start: a change replaces the load balancer,
    which CloudFormation refuses while its name is taken."""
    grpc: bool = keyword(False)
    """The target groups speak gRPC to the tasks, and nothing else. AWS needs HTTPS for that. Any
    gRPC status passes their health check. The alarm on failed requests sees only HTTP's 5xx and no
    gRPC status, so add one in ``alarms.own``. Choose it at the start, like ``internal``."""
    listener_port: int = key(8080, **PORT)
    """The production listener. With HTTPS on a created load balancer, it cannot be 80."""
    test_listener_port: int = key(9090, **PORT)
    """The test listener, which only the functions can reach."""
    rule_priority: int = key(1, least=1, most=50_000)
    """With the engine ``ecs``: of its rule on each listener. No other rule may have it."""
    deregistration_delay_seconds: int = key(30, least=0, most=3600)
    """How long a task that leaves may finish its requests."""
    health_interval_seconds: int = key(30, least=5, most=300)
    """The time between two health checks of a task."""
    health_timeout_seconds: int = key(5, least=2, most=120)
    """After this time a health check has failed."""
    healthy_threshold: int = key(2, least=2, most=10)
    """Successes in a row that make a task healthy."""
    unhealthy_threshold: int = key(3, least=2, most=10)
    """Failures in a row that make a task unhealthy."""
    stickiness_seconds: int = key(86400, least=0, most=604800)
    """How long a cookie binds a client to a task; 0: no cookie."""

    @property
    def scheme(self) -> str:
        """What the listeners speak: ``https`` or ``http``."""
        return "http" if self.plain_http else "https"
