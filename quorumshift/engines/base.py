"""The port to a way of replacing the tasks. ``blue_green`` extends it for those that shift traffic.

A tool declares what else it needs, and loads that from the engine's module of its name: ``doctor``
(``doctor/expected.py``) and ``adopt``. The engine's CDK resources are in ``infra/engines``.

Every function imports this module and each engine's ``__init__``, so both stay light: a method
imports what it needs when it is called.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from quorumshift.adapters.aws.client import Client
    from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions
    from quorumshift.config.keys import ConfigExtension
    from quorumshift.config.settings import Settings
    from quorumshift.domain.messages.outcome import Messages
    from quorumshift.function_specs import EngineFunctions
    from quorumshift.ports.deployments import (
        AlarmReader,
        Deployments,
        Evidence,
        HookAnswers,
        NodeByNode,
    )
    from quorumshift.ports.raft import RaftControl
    from quorumshift.ports.system import Clock, Notifier, Storage
    from quorumshift.ports.tasks import TaskDiscovery
    from quorumshift.usecases.stopping import DeploymentStopper


class Context(NamedTuple):
    """What an engine builds its adapters from. ``client``: AWS service and, optionally, a read
    timeout in seconds → its client. ``executions``: returns those of ``deploy``.
    ``predates_table``: asks the stacks whether they are older than the guard's table. Only a
    command has these two, because only a command may meet the stacks of an earlier release."""

    settings: Settings
    client: Callable[..., Client]
    clock: Clock
    evidence: Callable[[], Evidence]
    executions: Callable[[], StepFunctionsExecutions] | None = None
    predates_table: Callable[[], bool] | None = None
    ports: Any = None
    """The wiring itself, for an engine that uses the adapters which all engines share."""

    @property
    def ecs_service(self) -> tuple[Client, str, str]:
        """The ECS service, or the first of them: a client, its cluster, its name."""
        return self.client("ecs"), self.settings.cluster, self.settings.ecs_services[0]


class NoAnswers:
    """Implements ``ports.HookAnswers`` for an engine that takes no answer through an API."""

    def answer(self, deployment: str, invocation: str, succeeded: bool) -> None:
        """Do nothing: the engine takes the result from the hook's return value."""


class Engine(ABC):
    """What all values of ``deployment.engine`` have in common."""

    controller = ""
    """The deployment controller of its services. Empty: it is ECS's own. An engine with another
    one has ``read_deployments`` in its module ``adopt``."""
    hooks: tuple[str, ...] = ()
    """The hooks that it invokes, in their order."""
    takes_any_tag = False
    """Whether it deploys a tag whose digest cannot be looked up. Otherwise a hook compares the
    digests of the new tasks."""
    refusals: Mapping[str, str] = MappingProxyType({})
    """Option of a command → why it does not work with this engine."""
    safety_probes: tuple[tuple[str, ...], ...] = ()
    """The probes that ``selftest --engine`` runs, in groups. At least one in each group must pass.
    Without any, the self-test tests the guard."""
    views = "quorumshift.cli.views"
    """The module whose ``VIEWS`` says what the commands show. Only a command loads it."""

    @property
    @abstractmethod
    def own_keys(self) -> ConfigExtension:
        """Its keys, defaults and rules, from its module ``config``."""

    @property
    @abstractmethod
    def functions(self) -> EngineFunctions:
        """Its Lambda functions, and the IAM actions that they need."""

    @abstractmethod
    def check_strategy(self, config: str) -> None:
        """Raise ``ValueError``, which says what to write, if this is no ``deploymentConfig``."""

    @abstractmethod
    def discovery(self, context: Context) -> TaskDiscovery:
        """Build the adapter that lists the tasks."""

    @abstractmethod
    def deployments(self, context: Context, tasks: TaskDiscovery) -> Deployments:
        """Build the adapter that reads and stops deployments. ``tasks``: from :meth:`discovery`."""

    @abstractmethod
    def alarms(self, context: Context) -> AlarmReader:
        """Build the adapter that reads the alarms of deployments."""

    def notifier(self, context: Context) -> Notifier | None:
        """Build what sends the messages; ``None``: they go straight to the topic."""
        return None

    def storage(self, context: Context) -> Storage:
        """Build what keeps evidence, notices and sent messages. By default that is the log."""
        from quorumshift.adapters.aws.streams import LogStorage

        return LogStorage(context.client("logs"), context.settings.evidence_group, context.clock)

    def messages(self, settings: Settings) -> Messages:
        """Return what words the notifications of its executions."""
        from quorumshift.domain.messages.outcome import Messages

        return Messages(settings.service)

    def raft(self, context: Context, client: RaftControl) -> RaftControl:
        """Return the server kind's client, or a wrapper of it."""
        return client

    def hook_answers(self, client: Callable[[str], Client]) -> HookAnswers:
        """Build the adapter that sends a hook's result. It needs no settings, so that a hook can
        fail without them."""
        return NoAnswers()

    def reader_class(self) -> Callable[..., NodeByNode] | None:
        """Return what commands read a deployment of one node at a time with. It takes the
        deployments, the executions and the task definitions. ``None``: there is no such one."""
        return None

    def stopper_class(self) -> type[DeploymentStopper] | None:
        """Return what stops its deployments for the operator. ``None``: the usual class."""
        return None
