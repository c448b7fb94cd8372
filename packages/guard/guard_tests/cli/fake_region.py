"""A fake AWS region with many guards and pipelines, for testing and timing ``quorumshift list``."""

import contextlib
import io
import json
import time
from dataclasses import replace
from types import SimpleNamespace
from unittest import mock

from guard_tests.crash.world import RollingWorld
from quorumshift.adapters.aws.newer_fields import RAW
from quorumshift.cli.main import main
from quorumshift.names import BLUE_GREEN_DESCRIPTION_SUFFIX, GUARD_DESCRIPTION_SUFFIX, Names
from tests.adapters.aws.api import make_client_error
from tests.crash.world import World

PAGE_SIZE = 30


def make_paginated_operation(items, key, token):
    def page(**request):
        start = int(request.get(token, 0))
        next_token = {token: str(start + PAGE_SIZE)} if start + PAGE_SIZE < len(items) else {}
        return {key: items[start : start + PAGE_SIZE], **next_token}

    return page


def observe(world):
    """Return the response of the simulation's Observe function, as JSON."""
    with world.patched(), contextlib.closing(world.hub):
        process = world.hub.spawn(lambda: world.functions.call("Observe", {"deployment": ""}))
        world.hub.run(lambda: process.over, 60)
    return json.dumps(process.value).encode()


def build_stack(name, description):
    return {"StackName": Names(name).stack, "Description": f"{name}: {description}"}


class Region:
    """A region with ``count`` guards that all observe one simulated cluster, and ``pipelines``
    production pipelines that all observe another.

    Each API call takes ``seconds``. For the names in ``mute``, invoking the Observe function is
    denied.
    """

    region = "us-east-1"

    def __init__(self, count, seconds=0.0, mute=(), pipelines=0):
        self.names, self.calls = [f"guard-{number:03}" for number in range(count)], []
        self.pipelines = [f"pipeline-{number:02}" for number in range(pipelines)]
        self._seconds, world, blue_green = seconds, RollingWorld(engine="rolling:static"), World()
        observations = {world: observe(world), blue_green: observe(blue_green)}
        self._meta = world.calls.client("ecs").meta

        def choose_world(name):
            return blue_green if name in self.pipelines else world

        def function(FunctionName):
            name = FunctionName.removesuffix("-observe")
            settings = replace(choose_world(name).settings, cluster=name, environment_name="prod")
            return {"Configuration": {"Environment": {"Variables": settings.environment()}}}

        def invoke(FunctionName, **_):
            name = FunctionName.removesuffix("-observe")
            if name in mute:
                raise make_client_error("AccessDeniedException", "Invoke")
            return {"Payload": io.BytesIO(observations[choose_world(name)])}

        def describe_services(cluster, **request):
            describe = choose_world(cluster).aws.operations["ecs"]["describe_services"]
            return describe(cluster=cluster, **request)

        def describe_task_definition(**request):
            response = world.aws.operations["ecs"]["describe_task_definition"](**request)
            return response | {RAW: response}

        stacks = [build_stack(name, GUARD_DESCRIPTION_SUFFIX) for name in self.names]
        stacks += [build_stack(name, BLUE_GREEN_DESCRIPTION_SUFFIX) for name in self.pipelines]
        ecs = {
            "describe_services": describe_services,
            "describe_task_definition": describe_task_definition,
            "list_clusters": make_paginated_operation(self.names, "clusterArns", "nextToken"),
            "list_services": make_paginated_operation(
                world.settings.services, "serviceArns", "nextToken"
            ),
        }
        self.operations = world.aws.operations | {
            "cloudformation": {
                "describe_stacks": make_paginated_operation(stacks, "Stacks", "NextToken")
            },
            "lambda": {"get_function": function, "invoke": invoke},
            "ecs": world.aws.operations["ecs"] | ecs,
        }

    def client(self, service, *_, bulk=False):
        def slow(name, answer):
            def call(**request):
                self.calls.append(name)
                time.sleep(self._seconds)
                return answer(**request)

            return call

        operations = self.operations.get(service, {})
        return SimpleNamespace(
            meta=self._meta if service == "ecs" else None,
            **{name: slow(name, operation) for name, operation in operations.items()},
        )

    def listed(self):
        """Run ``quorumshift list``, and return its exit code and parsed JSON output."""
        with (
            mock.patch("quorumshift.adapters.aws.account.Account", return_value=self),
            contextlib.redirect_stdout(io.StringIO()) as printed,
        ):
            code = main(["list", "--output", "json"])
        return code, json.loads(printed.getvalue())
