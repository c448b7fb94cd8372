"""A stage: everything that moves, behind one endpoint. The contract that others build on."""

from __future__ import annotations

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
    """A context: everything that it starts is ended when it is left, however it is left. One a
    process, as moto's state is global to it.

    ``folder``: logs and disks of tasks; it must be there. ``speed``: how many of AWS's seconds pass
    in a real one; requests and answers take real time.
    """

    def __init__(self, folder: Path, speed: float = 60.0) -> None:
        """Take the addresses; nothing is started yet. Raises ``CannotStart``."""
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
        """Where every service answers, as a URL."""
        return self.world.endpoint

    @property
    def variables(self) -> dict[str, str]:
        """What makes any AWS client talk to this stage."""
        region = dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), REGION)
        return {**CREDENTIALS, "AWS_ENDPOINT_URL": self.endpoint, **region}

    @property
    def balancer(self) -> str:
        """The address at which the load balancers' listeners listen."""
        return self.world.block.balancer

    def client(self, service: str) -> Any:
        """A botocore client of this stage."""
        return self.world.client(service)

    def push(
        self,
        repository: str,
        tag: str,
        module: str,
        environment: Mapping[str, str] = MappingProxyType({}),
    ) -> str:
        """Put an image into ECR: what ``python -m module`` runs, with its environment. Returns the
        reference with its digest."""
        return images.push(self.world, repository, tag, module, environment)

    def push_program(
        self,
        repository: str,
        tag: str,
        entrypoint: Sequence[str],
        environment: Mapping[str, str] = MappingProxyType({}),
    ) -> str:
        """Put an image into ECR whose tasks run any program: ``entrypoint``, and then the
        container's command. Returns the reference with its digest."""
        return images.push_program(self.world, repository, tag, entrypoint, environment)

    def calls(self) -> list[Call]:
        """Every call of the API so far, in order."""
        return self.aws.calls.all()

    def events(self, kind: str | None = None) -> list[Event]:
        """What has happened so far, in order; of one kind, or of all."""
        return self.world.events.all(kind)

    def listen(self, listener: Callable[[Event], None]) -> None:
        """Call ``listener`` for each event from now on, in the reporting thread; it must be
        quick."""
        self.world.events.listen(listener)
