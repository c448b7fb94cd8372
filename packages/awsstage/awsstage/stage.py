"""The public API: ``Stage`` runs all simulated services behind one endpoint."""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType, TracebackType
from typing import Any

from awsstage.cloudwatch.alarms import AlarmEngine
from awsstage.codedeploy.engine import CodeDeployEngine
from awsstage.core.block import take_block
from awsstage.core.calls import Call
from awsstage.core.world import CREDENTIALS, REGION, Event, World
from awsstage.ecr import images
from awsstage.ecs.engine import EcsEngine
from awsstage.elb.engine import BalancerEngine
from awsstage.server import EmbeddedAws


class Stage:
    """A context manager that starts the simulation, and always stops all its processes on exit. A
    process can have only one, because moto's state is global.

    ``folder``: an existing directory for logs and task disks.
    ``speed``: simulated seconds per real second. Requests still take real time.
    """

    def __init__(self, folder: Path, speed: float = 60.0) -> None:
        """Reserve loopback addresses, without starting the services. Raises ``CannotStart``."""
        self.world = World(block=take_block(), speed=speed, directory=folder)
        self.ecs = EcsEngine(self.world)
        self.aws = EmbeddedAws(
            self.world,
            [
                BalancerEngine(self.world),
                self.ecs,
                CodeDeployEngine(self.world),
                AlarmEngine(self.world),
            ],
        )
        self._exits = contextlib.ExitStack()

    def __enter__(self) -> Stage:
        self._exits.callback(self.world.block.lock.close)
        self._exits.callback(self.world.processes.close)
        self._exits.callback(self.aws.stop)
        try:
            self.aws.start()
        except BaseException:
            self._exits.close()
            raise
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.world.stopping.set()
        self._exits.close()

    @property
    def endpoint(self) -> str:
        """The URL of the simulated AWS API."""
        return self.world.endpoint

    @property
    def variables(self) -> dict[str, str]:
        """The environment variables that point any AWS client at the simulation."""
        region = dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), REGION)
        return {**CREDENTIALS, "AWS_ENDPOINT_URL": self.endpoint, **region}

    @property
    def balancer(self) -> str:
        """The address that all load balancers listen on."""
        return self.world.block.balancer

    def client(self, service: str) -> Any:
        """Return a botocore client for a simulated service."""
        return self.world.client(service)

    def push(
        self,
        repository: str,
        tag: str,
        module: str,
        environment: Mapping[str, str] = MappingProxyType({}),
    ) -> str:
        """Push an image that runs ``python -m module`` to ECR, and return its reference by
        digest."""
        return images.push(self.world, repository, tag, module, environment)

    def push_program(
        self,
        repository: str,
        tag: str,
        entrypoint: Sequence[str],
        environment: Mapping[str, str] = MappingProxyType({}),
    ) -> str:
        """Push an image that runs ``entrypoint``, followed by the container's command, to ECR.
        Return its reference by digest."""
        return images.push_program(self.world, repository, tag, entrypoint, environment)

    def calls(self) -> list[Call]:
        """Return the API calls so far, in order."""
        return self.aws.calls.all()

    def events(self, kind: str | None = None) -> list[Event]:
        """Return the events so far in order, optionally only those of one kind."""
        return self.world.events.all(kind)

    def listen(self, listener: Callable[[Event], None]) -> None:
        """Call ``listener`` with each new event. It runs in the thread that logs the event, so it
        must be quick."""
        self.world.events.listen(listener)
