"""Declares and checks ``[load_balancer]``: listeners, health checks and the trial's path.

The *trial* is the hooks' test of the green tasks through the test listener. An *adopted* listener
already exists, and is listed in ``[adopt]``. ``source.refuse`` raises ``InvalidConfiguration``.
"""

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumshift.config.keys import CHECKED, FIXED, PORT, SAFE, key, keyword, normalize_host

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

_GRPC_METHOD = re.compile(r"/[\w.]+/\w+")
REDIRECTING_PORT = 80
"""The port of the listener that sends users from HTTP to HTTPS."""
HTTPS_PORT = 443
HOSTED_ZONE = "HostedZone"
"""The service stack's parameter for the ID of the host's Route 53 hosted zone."""
IDLE_TIMEOUT_SECONDS = 60
"""Elastic Load Balancing's default."""
GRPC_HEALTH_METHOD = "/AWS.ALB/healthcheck"
"""The method that the load balancer calls to check a gRPC target. No server implements it, so any
running server responds at once, even without a quorum."""


def accepts_any_2xx(codes: str) -> bool:
    """Whether a target group's health check matcher, such as ``200,302`` or ``200-399``, accepts
    any 2xx status. A matcher can't contain codes below 200."""
    return any(int(code) < 300 for code in re.findall(r"\d+", codes))


def accepts_only_2xx(codes: str) -> bool:
    """Whether a target group's health check matcher accepts only 2xx statuses."""
    return all(int(code) < 300 for code in re.findall(r"\d+", codes))


@dataclass(frozen=True, slots=True)
class LoadBalancer:
    """``[load_balancer]``: the Application Load Balancer's listeners, health checks and sticky
    sessions. If the stacks create the load balancer with HTTPS, port 80 redirects to the production
    listener."""

    certificate: str = key(
        "",
        effect=CHECKED,
        pattern=r"|arn:aws[a-z-]*:acm:[a-z0-9-]+:\d{12}:certificate/[0-9a-f-]{36}",
        allowed="the ARN of a certificate in AWS Certificate Manager, or empty",
    )
    """Your own certificate for the listeners that the stacks create. It must be in the same region,
    and be issued by a public certificate authority, because the lifecycle hooks don't trust private
    ones. You then create the DNS record yourself. It's required for HTTPS listeners on an adopted
    load balancer, unless you adopt both listeners too."""
    host: str = key(
        "",
        effect=CHECKED,
        pattern=r"|(?=.{4,253}$)([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z][a-z0-9-]{0,61}[a-z0-9]",
        allowed="a lowercase hostname such as play.example.com, or empty",
        clean=normalize_host,
    )
    """The hostname that clients connect to, which is required unless you set ``plain_http``.
    Without ``certificate``, the stacks create a certificate and a DNS record for it in its public
    Route 53 hosted zone. See docs/guides/clients.md."""
    plain_http: bool = key(False, effect=CHECKED)
    """Uses HTTP listeners instead of HTTPS, so you don't need ``certificate`` or ``host``. Anyone
    on the network path can read the traffic."""
    internal: bool | None = keyword(None, effect=FIXED)
    """Whether the stacks create an internal load balancer, which only your clients can reach (see
    ``service.clients``). With ``discovery.cloud_map``, they can also connect directly to
    ``service.port`` on the tasks. Set it to ``false`` to let anyone on the internet connect. The
    default is ``true``, or ``false`` before format 4."""
    grpc: bool = keyword(False, effect=FIXED, in_task=True)
    """Sets the target groups' protocol version to gRPC, so they forward only gRPC requests. AWS
    requires HTTPS listeners for this. Any gRPC status code passes the target group health check.
    The failed requests alarm counts only HTTP 5xx responses, so add an alarm for gRPC errors to
    ``alarms.own``."""
    listener_port: int = key(8080, effect=CHECKED, **PORT)
    """The production listener's port. The default is 443 if the stacks create the certificate. It
    can't be 80 if they create the load balancer with HTTPS."""
    test_listener_port: int = key(9090, effect=CHECKED, **PORT)
    """The test listener's port, which only the Lambda functions can reach."""
    rule_priority: int = key(1, effect=CHECKED, least=1, most=50_000)
    """The priority of the rule that's added to each listener for the ``ecs`` engine. No other rule
    on the listener can have the same priority."""
    deregistration_delay_seconds: int = key(30, effect=SAFE, least=0, most=3600)
    """How long a deregistering task has to complete its in-flight requests."""
    idle_timeout_seconds: int = keyword(IDLE_TIMEOUT_SECONDS, effect=SAFE, least=1, most=4000)
    """How long a connection can be silent before the load balancer closes it. Raise this if clients
    wait for events or locks. HTTP/2 pings don't keep a connection open."""
    health_interval_seconds: int = key(30, effect=CHECKED, least=5, most=300)
    """The interval between the target group's health checks of each task."""
    health_timeout_seconds: int = key(5, effect=CHECKED, least=2, most=120)
    """How long a health check waits for a response before it fails. It must be less than
    ``health_interval_seconds``."""
    healthy_threshold: int = key(2, effect=CHECKED, least=2, most=10)
    """The number of consecutive successful health checks before a task is considered healthy."""
    unhealthy_threshold: int = key(3, effect=CHECKED, least=2, most=10)
    """The number of consecutive failed health checks before a task is considered unhealthy."""
    stickiness_seconds: int = key(86400, effect=SAFE, least=0, most=604800)
    """How long the stickiness cookie routes a client to the same task. Set it to 0 to turn off
    sticky sessions."""

    @property
    def scheme(self) -> str:
        """The listeners' URL scheme."""
        return "http" if self.plain_http else "https"


def check(configuration: Configuration, source: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` for the first problem in ``[load_balancer]``."""
    balancer = configuration.load_balancer
    if balancer.test_listener_port == balancer.listener_port:
        source.refuse(
            "load_balancer.test_listener_port",
            f"must differ from load_balancer.listener_port ({balancer.listener_port})",
        )
    if balancer.health_timeout_seconds >= balancer.health_interval_seconds:
        source.refuse(
            "load_balancer.health_timeout_seconds",
            f"must be less than load_balancer.health_interval_seconds "
            f"({balancer.health_interval_seconds}), not {balancer.health_timeout_seconds}",
        )
    if configuration.adopt.load_balancer and balancer.idle_timeout_seconds != IDLE_TIMEOUT_SECONDS:
        source.refuse(
            "load_balancer.idle_timeout_seconds",
            "has no effect, because an adopted load balancer keeps its own settings. Remove the "
            "key",
        )
    _check_paths(configuration, source)
    if balancer.grpc:
        _check_grpc(configuration, source)
    _check_protocol(configuration, source)
    if not balancer.plain_http and not balancer.host:
        source.refuse(
            "load_balancer.host",
            "is missing. Set it to the hostname that clients connect to, which HTTPS requires. To "
            "use unencrypted HTTP, which can be read or modified in transit, set "
            "load_balancer.plain_http = true",
        )
    for name in ("listener_port", "test_listener_port"):
        if getattr(balancer, name) == configuration.redirecting_port:
            source.refuse(
                f"load_balancer.{name}",
                f"cannot be {REDIRECTING_PORT} with HTTPS, because that port "
                "redirects HTTP requests to the production listener. Use 443",
            )


def _check_paths(configuration: Configuration, source: ConfigSource) -> None:
    """Check that the hooks and the load test have a path to request, and the health path's
    length."""
    service = configuration.service
    # ``trial_path`` defaults to the health path, but only if that's served on ``service.port``.
    if not configuration.trial_path and not service.websocket_path:
        health_port, _ = service.health
        source.refuse(
            "service.trial_path",
            f"is missing. The health check uses port {health_port}, so the lifecycle hooks "
            f"have no path to test on port {service.port}. Set service.trial_path or "
            "service.websocket_path",
        )
    if configuration.trial.requests and not configuration.trial_path:
        source.refuse(
            "trial.requests", "requires service.trial_path, the HTTP path to send the requests to"
        )
    if len(service.health_path) > 1024:  # Elastic Load Balancing's limit
        source.refuse("service.health_path", "must be at most 1,024 characters long")


def _check_grpc(configuration: Configuration, source: ConfigSource) -> None:
    """Check the limits in the Elastic Load Balancing User Guide, "Considerations for the gRPC
    protocol version"."""
    balancer, service = configuration.load_balancer, configuration.service
    if balancer.plain_http:
        source.refuse(
            "load_balancer.grpc",
            "requires load_balancer.host and cannot be used with plain_http, because AWS "
            "forwards gRPC only from HTTPS listeners. If you have no certificate, use an internal "
            "load balancer, and set discovery.cloud_map so that gRPC clients can connect "
            "directly to the tasks",
        )
    problem = (
        "cannot be used with load_balancer.grpc, because the load balancer rejects HTTP/1.1 "
        "requests with status 464"
    )
    if service.websocket_path:
        source.refuse("service.websocket_path", f"{problem}. Remove the key")
    for number, custom_check in enumerate(configuration.checks, 1):
        if custom_check.path:
            source.refuse(f"checks[{number}].path", f"{problem}. Use a `function` check instead")
    if not _GRPC_METHOD.fullmatch(configuration.trial_path):
        source.refuse(
            "service.trial_path",
            "must be a gRPC method such as /package.Service/Method when load_balancer.grpc is "
            f'set, not "{service.trial_path}". Remove the key to use the standard gRPC health '
            "check",
        )


def _check_protocol(configuration: Configuration, source: ConfigSource) -> None:
    """Require a certificate or ``plain_http``, unless the stacks create the certificate or both
    listeners are adopted."""
    balancer = configuration.load_balancer
    key_path = "load_balancer.certificate"
    if balancer.certificate and balancer.plain_http:
        source.refuse(
            key_path, "cannot be combined with plain_http = true. Remove one of the two keys"
        )
    if configuration.adopt.test_listener:  # implies an adopted production listener
        if balancer.certificate:
            source.refuse(
                key_path,
                "has no effect, because both listeners are adopted and keep their own "
                "certificates. Remove the key",
            )
    elif configuration.adopt.load_balancer and not (balancer.certificate or balancer.plain_http):
        source.refuse(
            key_path,
            "is missing. Set it to the ARN of an AWS Certificate Manager certificate in the load "
            "balancer's region. To use unencrypted HTTP, which can be read or modified in "
            "transit, set load_balancer.plain_http = true",
        )
