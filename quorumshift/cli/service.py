"""What all verbs about a deployed service share: options, clients, errors in one line."""

from __future__ import annotations

import argparse
import functools
import getpass
import os
import socket
import sys
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode, add_debug, broke, say
from quorumshift.cli.output import put_out
from quorumshift.cli.signals import heed
from quorumshift.config.keys import ECS
from quorumshift.domain.errors import (
    InvalidConfiguration,
    InvalidRequest,
    ObservationFailed,
    QuorumshiftError,
)
from quorumshift.domain.text import as_json, page

if TYPE_CHECKING:
    from quorumshift.adapters.aws.account import Account
    from quorumshift.adapters.aws.ecr import EcrImages
    from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
    from quorumshift.adapters.aws.functions import ObserveFunction
    from quorumshift.adapters.aws.logs import TaskLogs
    from quorumshift.adapters.aws.stepfunctions.executions import (
        HandoverHistories,
        StepFunctionsExecutions,
    )
    from quorumshift.config import Configuration
    from quorumshift.domain.cluster.health import Verdict
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.cluster.state import Look
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.domain.releases import StackRelease
    from quorumshift.engines.codedeploy.groups import TrafficShifts
    from quorumshift.engines.ecs.traffic import ServiceShifts
    from quorumshift.ports.deployments import Deployments
    from quorumshift.usecases.approvals import Approver
    from quorumshift.usecases.stopping import DeploymentStopper
    from quorumshift.wiring import Wiring


CODES = (
    "exit codes: 0 deployed; 1 the command broke, or a person must look how it ended; 2 bad usage; "
    "3 rolled back; 4 refused before anything was touched; 130 interrupted."
)
_RECORD_SECONDS = 3
"""How long a stop waits for each response of the log that records who asked for it."""


class NotThere(QuorumshiftError):
    """What a person named does not exist."""


def add_options(verb: Any) -> None:
    """Add the options that every verb about a deployed service takes: which it is, where, the form
    of the answer, and of errors."""
    verb.add_argument(
        "--output",
        choices=("text", "json"),
        default="text",
        help="form of the result (default: text)",
    )
    add_config(verb)
    verb.add_argument(
        "--region",
        metavar="NAME",
        help="AWS region (default: $AWS_REGION, else $AWS_DEFAULT_REGION, else the profile's)",
    )
    verb.add_argument("--profile", metavar="NAME", help="AWS profile (default: as for AWS's tools)")
    add_debug(verb)


def default_configuration() -> Path:
    """The description that a verb reads without ``--config``; it may not be there."""
    return Path(os.environ.get("QUORUMSHIFT_CONFIG") or "quorumshift.toml")


def add_config(verb: Any) -> None:
    """Add where the service is described."""
    verb.add_argument(
        "--config",
        type=Path,
        default=default_configuration(),
        metavar="FILE",
        help="the service's description (default: $QUORUMSHIFT_CONFIG, else ./quorumshift.toml)",
    )


def add_wait(verb: Any, what: str) -> None:
    """Add ``--wait`` and ``--no-wait``."""
    verb.add_argument(
        "--wait",
        action=argparse.BooleanOptionalAction,
        default=True,
        help=f"{what} (default: --wait)",
    )


def add_web(verb: Any) -> None:
    """Add the page in a browser."""
    verb.add_argument(
        "--web",
        action="store_true",
        help="show it on a page in the browser too, served on this machine alone",
    )


def add_execution(verb: Any) -> None:
    """Add the execution that is meant."""
    verb.add_argument(
        "execution",
        nargs="?",
        default="latest",
        metavar="EXECUTION",
        help="its ARN, its name, or latest (the default)",
    )


class Service:
    """A deployed service, as options and configuration name it. What talks to AWS is made here, on
    first use."""

    def __init__(self, options: argparse.Namespace) -> None:
        """Raises ``InvalidConfiguration`` and ``ObservationFailed``."""
        from quorumshift.config import load

        self.options = options
        self.configuration: Configuration = load(options.config)
        self.names = self.configuration.names

    @functools.cached_property
    def account(self) -> Account:
        """Where it is deployed."""
        from quorumshift.adapters.aws.account import Account

        return Account(self.names, self.options.region, self.options.profile)

    @functools.cached_property
    def wiring(self) -> Wiring:
        """The adapters that the functions use too. Those that need an ARN do not work."""
        return self._wired()

    def _wired(self, **resources: str) -> Wiring:
        from quorumshift.config.settings import RESOURCES, Settings
        from quorumshift.wiring import Wiring

        unknown = dict.fromkeys(RESOURCES, "")
        settings = Settings.of(self.configuration, **{**unknown, **resources})
        return Wiring(settings, functools.cache(self.account.client))

    @functools.cached_property
    def executions(self) -> StepFunctionsExecutions:
        """Of the state machine ``deploy``."""
        from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions

        machine = self.account.arn("states", f"stateMachine:{self.names.deploy}")
        return StepFunctionsExecutions(self.account.client("stepfunctions"), machine)

    @functools.cached_property
    def handovers(self) -> HandoverHistories:
        """What the executions of the state machine ``handover`` did."""
        from quorumshift.adapters.aws.stepfunctions.executions import HandoverHistories

        machine = self.account.arn("states", f"stateMachine:{self.names.handover}")
        return HandoverHistories(self.account.client("stepfunctions"), machine)

    @functools.cached_property
    def approver(self) -> Approver:
        """Gives a deployment a person's answer, which may start its handover."""
        machine = self.account.arn("states", f"stateMachine:{self.names.handover}")
        return self._wired(handover=machine).approver

    @property
    def deployments(self) -> Deployments:
        """Its deployments, to read and to stop."""
        return self.wiring.deployments

    @property
    def definitions(self) -> EcsTaskDefinitions:
        """The task definition's revisions."""
        return self.wiring.definitions

    @functools.cached_property
    def images(self) -> EcrImages:
        """The service's container images."""
        _, partition, _, region, account, *_ = self.account.arn("ecr", "").split(":")
        suffix = ".cn" if partition == "aws-cn" else ""
        host = f"{account}.dkr.ecr.{region}.amazonaws.com{suffix}"
        return self._wired(repository=f"{host}/{self.names.repository}").images

    @functools.cached_property
    def observe(self) -> ObserveFunction:
        """The function that looks at the cluster. If it is inactive, a look waits for it."""
        from quorumshift.adapters.aws.functions import ObserveFunction

        return ObserveFunction(self.account.client("lambda"), self.deployments, self.names, tell)

    @functools.cached_property
    def observe_at_once(self) -> ObserveFunction:
        """The same for those who must not wait: if it is inactive, a look fails."""
        from quorumshift.adapters.aws.functions import ObserveFunction

        return ObserveFunction(self.account.client("lambda"), self.deployments, self.names)

    @functools.cached_property
    def release(self) -> StackRelease | None:
        """The release of its stacks; ``None``: their function does not answer now."""
        try:
            return self.observe.release or self.observe_at_once.look(None).release
        except ObservationFailed:
            return None

    @functools.cached_property
    def shifts(self) -> TrafficShifts | ServiceShifts:
        """How a deployment moves the traffic."""
        if self.configuration.deployment.engine == ECS:
            from quorumshift.engines.ecs.traffic import ServiceShifts

            minutes = self.configuration.deployment.termination_wait_minutes
            return ServiceShifts(self.wiring.rules, minutes)
        from quorumshift.engines.codedeploy.groups import TrafficShifts

        group = self.names.application, self.names.deployment_group
        return TrafficShifts(self.account.client("codedeploy"), *group)

    def serving(self) -> dict[str, str]:
        """The revision that should serve, its image, and what users reach, as measured now."""
        from quorumshift.adapters.aws.listeners import ProductionListener
        from quorumshift.usecases.ending import TrafficMeter

        live = self.definitions.live()
        route = ProductionListener(self.account.client("elbv2"), self.shifts.production_listener)
        users = TrafficMeter(route, self.wiring.service, self.wiring.clock).said()
        return {"taskDefinition": live, "image": self.definitions.image(live), "users": users}

    def task_logs(self, revision: str) -> TaskLogs:
        """What the tasks of a revision (ARN) wrote."""
        from quorumshift.adapters.aws.logs import TaskLogs

        contents = self.definitions.contents(revision)
        return TaskLogs(self.account.client("logs"), contents, self.configuration.service.container)

    def stopping(
        self, tell: Callable[[str], None], who: str = "", why: str = ""
    ) -> DeploymentStopper:
        """What stops a deployment for the operator ``who``, by default this machine's user.
        ``tell`` is called with what it waits for."""
        from quorumshift.adapters.clock import SystemClock
        from quorumshift.domain.deployment.marks import StopRequest
        from quorumshift.domain.request.request import first_line
        from quorumshift.usecases.stopping import DeploymentStopper
        from quorumshift.wiring import evidence

        impatient = functools.partial(self.account.client, read_seconds=_RECORD_SECONDS)

        return DeploymentStopper(
            executions=self.executions,
            deployments=self.deployments,
            look=lambda deployment: self.observe_at_once.look(deployment).cluster,
            clock=SystemClock(),
            request=StopRequest(first_line(who) or somebody(), first_line(why)),
            tell=tell,
            evidence=evidence(impatient, self.names.service),
        )

    def execution(self, text: str) -> Execution:
        """The one that a person named. Raises ``NotThere``."""
        found = self.executions.find(text)
        if found is not None:
            return found
        if text == "latest":
            raise NotThere(
                f"nothing was ever deployed through {self.names.deploy}; start with "
                "`quorumshift deploy`"
            )
        raise NotThere(
            f"there is no execution {text!r} of {self.names.deploy}; "
            "`quorumshift history` lists them"
        )


def somebody() -> str:
    """Who asks, unless another name was given: ``user@host``."""
    try:
        user = getpass.getuser()
    except (KeyError, OSError):  # no name for this user id
        user = "somebody"
    return f"{user}@{socket.gethostname()}"


def explained(verb: str, options: argparse.Namespace, act: Callable[[Service], int]) -> int:
    """The exit code of ``act``; what it raises becomes a line on standard error and a code."""
    from quorumshift.adapters.aws.account import readable_errors

    heed()
    if options.debug:
        return act(Service(options))
    try:
        service = Service(options)
        with readable_errors(service.names):
            return act(service)
    except (InvalidConfiguration, InvalidRequest) as error:
        return say(verb, error, ExitCode.USAGE)
    except QuorumshiftError as error:
        return say(verb, error, ExitCode.BROKEN)
    except KeyboardInterrupt:
        return say(verb, "interrupted", ExitCode.INTERRUPTED)
    except Exception as error:  # noqa: BLE001 # one line for whatever we did not think of
        return broke(verb, error)


def tell(text: str) -> None:
    """Progress, on standard error: a line, or a page."""
    print(page(text), file=sys.stderr, flush=True)


def put(form: str, document: Any, as_text: Callable[[], str]) -> None:
    """The result on standard output, in the form that was asked for."""
    put_out(as_json(document) if form == "json" else as_text())


# The cluster of a deployed service, looked at through its function `Observe`.


class Cluster:
    """Looks, and judges by the policy and the Raft of the configuration file."""

    def __init__(self, service: Service) -> None:
        """Raises ``ObservationFailed``."""
        from quorumshift.servers.dialects import dialect

        raft = service.configuration.raft
        self._function = service.observe
        self.policy = raft.policy
        self.dialect = dialect(raft.dialect, raft.without)

    def look(self, deployment: str | None) -> Look:
        """One look. Raises ``ObservationFailed``."""
        return self._function.look(deployment)

    def verdict(self, observation: ClusterObservation) -> Verdict:
        """What one look says of the cluster's health."""
        from quorumshift.domain.cluster.health import assess

        return assess(observation, self.policy, self.dialect.limited_contract)
