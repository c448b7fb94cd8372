"""A fake AWS region with many guards, for testing and timing ``quorumshift list``."""

from __future__ import annotations

import contextlib
import io
import json
import time
from dataclasses import replace
from types import SimpleNamespace
from unittest import mock

from quorumshift.cli.main import main
from quorumshift.names import GUARD_DESCRIPTION_SUFFIX, Names
from tests.adapters.aws.api import make_client_error
from tests.crash.rolling.world import RollingWorld

PAGE_SIZE = 30


def make_paginated_operation(items, key, token):
    def page(**request):
        start = int(request.get(token, 0))
        next_token = {token: str(start + PAGE_SIZE)} if start + PAGE_SIZE < len(items) else {}
        return {key: items[start : start + PAGE_SIZE], **next_token}

    return page


class Region:
    """A region with ``count`` guards that all observe the same simulated cluster.

    Each API call takes ``seconds``. For the guards named in ``mute``, invoking the Observe function
    is denied.
    """

    region = "us-east-1"

    def __init__(self, count, seconds=0.0, mute=()):
        self.names, self.calls = [f"guard-{number:03}" for number in range(count)], []
        self._seconds, world = seconds, RollingWorld(engine="rolling:static")
        with world.patched(), contextlib.closing(world.hub):
            process = world.hub.spawn(lambda: world.functions.call("Observe", {}))
            world.hub.run(lambda: process.over, 60)

        def function(FunctionName):
            cluster = FunctionName.removesuffix("-observe")
            variables = replace(world.settings, cluster=cluster).environment()
            return {"Configuration": {"Environment": {"Variables": variables}}}

        def invoke(FunctionName, **_):
            if FunctionName.removesuffix("-observe") in mute:
                raise make_client_error("AccessDeniedException", "Invoke")
            return {"Payload": io.BytesIO(json.dumps(process.value).encode())}

        stacks = [
            {"StackName": Names(n).stack, "Description": f"{n}: {GUARD_DESCRIPTION_SUFFIX}"}
            for n in self.names
        ]
        ecs = {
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

    def client(self, service, *_):
        def slow(name, answer):
            def call(**request):
                self.calls.append(name)
                time.sleep(self._seconds)
                return answer(**request)

            return call

        operations = self.operations.get(service, {})
        return SimpleNamespace(
            **{name: slow(name, operation) for name, operation in operations.items()}
        )

    def listed(self):
        """Run ``quorumshift list``, and return its exit code and parsed JSON output."""
        with (
            mock.patch("quorumshift.adapters.aws.account.Account", return_value=self),
            contextlib.redirect_stdout(io.StringIO()) as printed,
        ):
            code = main(["list", "--output", "json"])
        return code, json.loads(printed.getvalue())
