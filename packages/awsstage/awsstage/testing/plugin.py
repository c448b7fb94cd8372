"""Fixtures for pytest (``-p awsstage.testing.plugin``).

All tests in a process share one simulation, because moto's state is global. Slow imports are inside
the fixtures that need them.
"""

import json
import uuid
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from awsstage.core.world import World
    from awsstage.server import EmbeddedAws

Functions = Callable[..., dict[str, str]]


@pytest.fixture(scope="session")
def aws(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedAws]:
    """The simulated AWS with all engines, running at one simulated minute per second."""
    from awsstage.cloudwatch.alarms import AlarmEngine
    from awsstage.codedeploy.engine import CodeDeployEngine
    from awsstage.core.block import take_block
    from awsstage.core.world import World
    from awsstage.ecs.engine import EcsEngine
    from awsstage.elb.engine import BalancerEngine
    from awsstage.server import EmbeddedAws, Engine

    world = World(block=take_block(), speed=60, directory=tmp_path_factory.mktemp("world"))
    engines: list[Engine] = [
        BalancerEngine(world),
        EcsEngine(world),
        CodeDeployEngine(world),
        AlarmEngine(world),
    ]
    embedded = EmbeddedAws(world, engines)
    embedded.start()
    yield embedded
    embedded.stop()
    world.processes.close()


@pytest.fixture(scope="session")
def world(aws: EmbeddedAws) -> World:
    """The running simulation's shared state."""
    return aws.world


@pytest.fixture(scope="module")
def role(world: World) -> str:
    """The ARN of a role that allows everything. Each test module gets its own, because ``mock_aws``
    in another module resets all of moto's state, including the simulation's."""
    from awsstage.testing.resources import make_role

    return make_role(world, "*")


@pytest.fixture
def functions(world: World, role: str) -> Functions:
    """A factory for Lambda functions. ``functions(source, "one", "two", timeout=3)`` creates a
    function for each named handler in ``source``, and returns their unique names by handler."""
    from awsstage.lambdas.code import build_zip_package

    def make(source: str, *handlers: str, timeout: int = 60, **variables: str) -> dict[str, str]:
        # Include code.py, because a package may shadow a module of the standard library.
        package = build_zip_package({"code.py": "", "handlers.py": source})
        names = {}
        for handler in handlers:
            names[handler] = f"{handler}-{uuid.uuid4().hex[:8]}"
            world.client("lambda").create_function(
                FunctionName=names[handler],
                Role=role,
                Runtime="python3.14",
                Handler=f"handlers.{handler}",
                Code={"ZipFile": package},
                Timeout=timeout,
                Environment={"Variables": variables},
            )
        return names

    return make


@pytest.fixture
def machine(world: World, role: str) -> Callable[..., str]:
    """A factory for state machines. ``machine(states, timeout)`` creates one that starts at the
    first of ``states``, and returns its ARN."""

    def make(states: dict[str, Any], timeout: int | None = None) -> str:
        definition: dict[str, Any] = {"StartAt": next(iter(states)), "States": states}
        if timeout is not None:
            definition["TimeoutSeconds"] = timeout
        response = world.client("stepfunctions").create_state_machine(
            name=f"machine-{uuid.uuid4().hex[:8]}",
            definition=json.dumps(definition),
            roleArn=role,
        )
        return str(response["stateMachineArn"])

    return make
