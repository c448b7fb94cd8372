"""What the blue/green engines share. Each moves the users from one target group to another, and
invokes hooks on the way."""

from abc import abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.engines.base import Context, Engine
from quorumshift.names import HOOKS

if TYPE_CHECKING:
    from quorumshift.config import Configuration
    from quorumshift.domain.deployment.progress import Deployment
    from quorumshift.domain.deployment.serving import Routing
    from quorumshift.ports.deployments import (
        AlarmReader,
        DeploymentReader,
        DeploymentStarter,
        Handovers,
        TargetGroupReader,
        TrafficPlan,
    )
    from quorumshift.ports.system import Clock
    from quorumshift.ports.traffic import TrialRoute
    from quorumshift.usecases.cluster.observer import Observer
    from quorumshift.usecases.deployment.hooks import HookInvocation


class HandoverPorts(NamedTuple):
    """What the last hook needs if it has to wait for the handover itself."""

    observer: Observer
    deployments: DeploymentReader
    handovers: Handovers
    clock: Clock
    watch_minutes: int
    votes_may_move: Callable[[Deployment], bool]
    approved: Callable[[Deployment], bool | None]
    alarms: AlarmReader


class Hook(NamedTuple):
    """One invocation of a hook's function, as the engine's protocol needs it.

    ``run``: runs the check, logs its result, and sends it if the engine waits for that.
    ``log_failure``: logs why the hook of a deployment failed without a result.
    """

    name: str
    run: Callable[[HookInvocation], dict[str, Any]]
    log_failure: Callable[[str, str], object]
    handover_ports: Callable[[], HandoverPorts]


class BlueGreen(Engine):
    """What the hooks and the states of a blue/green deployment need beside :class:`Engine`."""

    hooks = HOOKS
    title: str
    """The engine's name in messages."""
    all_at_once: str
    """The ``deploymentConfig`` that shifts all traffic in one step."""
    start_calls: tuple[str, ...]
    """The calls with which quorumshift drives a deployment that succeeds, as IAM actions."""
    has_async_hooks = False
    """Whether the engine invokes a hook asynchronously, and takes the result through its API."""
    has_hook_per_step = False
    """Whether the engine invokes ``BeforeAllowTraffic`` before each traffic step. If not, the
    function that polls the deployment runs the team's own checks between the steps."""

    @abstractmethod
    def starter(self, context: Context) -> DeploymentStarter:
        """Build the adapter that starts deployments."""

    def check_start(self, context: Context, configuration: Configuration, revision: str) -> None:
        """Raise ``DeploymentRefused`` if the starter would refuse this revision (ARN) without
        having asked AWS to deploy it. This changes nothing."""

    def target_groups(self, context: Context) -> TargetGroupReader | None:
        """Build the adapter that reads where a deployment's two versions run. Without one,
        messages don't say which version an alarm measured."""
        return None

    @abstractmethod
    def traffic_plan(self, context: Context) -> TrafficPlan:
        """Build the adapter that predicts how a deployment shifts the traffic."""

    @abstractmethod
    def test_route(self, context: Context) -> TrialRoute:
        """Build the adapter that reads which tasks get the test traffic."""

    @abstractmethod
    def production_route(self, context: Context) -> str:
        """Return the ARN of the listener or rule that routes users. Raises ``MissingResource``."""

    def read_required_test_routes(self, context: Context) -> tuple[Routing, ...]:
        """Read the test listener's routes, if the engine can only deploy while they forward to the
        serving target group."""
        return ()

    @abstractmethod
    def handle_hook(self, hook: Hook, event: Any) -> dict[str, Any]:
        """Run ``hook`` for a Lambda event, and return the response that the engine expects."""


def require_blue_green(engine: Engine) -> BlueGreen:
    """Return the engine if it's a blue/green engine, or raise ``InvalidConfiguration``."""
    if not isinstance(engine, BlueGreen):
        raise InvalidConfiguration(
            "this step requires deployment.engine to be a blue/green engine; deploy the stack again"
        )
    return engine
