"""Tests ``deploy --apply-settings`` on a rolling service that quorumshift's stacks created.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``double`` (one service at 100/200). A
version here is ``IMAGE+SETTINGS``. The first argument of ``run`` and ``json`` is the expected exit
code (4: refused or unhealthy).

In ``world``, ``service`` is ECS (``staying``: the tasks that aren't stopping).
"""

import json
import re

import pytest

from guard_tests.simulations.terminal import terminal
from quorumshift.config import load
from quorumshift.config.safeguards import hash_task_settings
from tests.crash.machines import DEPLOY
from tests.crash.stack import SimulatedStack

pytestmark = pytest.mark.extended

APPLY = "deploy --apply-settings --yes"
V2, V3 = (f"sha256:{number:064}" for number in (2, 3))


def test_stack_task_settings_are_deployed_and_become_pending_again_after_a_rollback(tmp_path):
    with terminal("double", tmp_path) as operator:
        world, source = operator.world, operator.world.aws.source

        def versions():
            return {source.version(task.set.revision) for task in world.service.staying}

        operator.run(0, f"deploy --image {V2} --yes")
        stack = SimulatedStack(source)
        world.aws.operations["ecs"]["describe_task_definition"] = stack.describe
        stack.update("first")  # a stack update registers a revision with these settings
        # The running revision isn't based on the stack's, so the refusal advises a command.
        switch_back = re.findall("`quorumshift (deploy --task.*?)`", operator.run(4, APPLY))[0]
        operator.run(0, f"{switch_back} --yes")
        assert versions() == {f"{V2}+first"}

        stack.update("second")
        operator.run(0, APPLY)
        operator.run(0, "rollback --yes")
        operator.run(0, f"deploy --image {V3} --yes")
        assert "--apply-settings" in operator.json(0, "status")["pendingSettings"]
        operator.run(0, APPLY)
        assert versions() == {f"{V3}+second"}
        assert "pendingSettings" not in operator.json(0, "status")


def test_a_commit_is_refused_until_the_stacks_have_its_settings_and_then_deploys_them(tmp_path):
    with terminal("double", tmp_path) as operator:
        world, source = operator.world, operator.world.aws.source
        stack = SimulatedStack(source)
        world.aws.operations["ecs"]["describe_task_definition"] = stack.describe
        operator.run(0, f"deploy --task-definition {stack.update('first')} --image {V2} --yes")
        file = tmp_path / "quorumshift.toml"
        file.write_text(f'{file.read_text()}[service.environment]\nSETTING = "second"\n')
        hashes = hash_task_settings(load(file))

        def push(name):
            request = json.dumps({"image": V3, "taskSettings": hashes})
            execution = world.machines.start(DEPLOY, name, request)
            operator.until(lambda: execution.ended)
            return execution.ended

        refusal = "differ in service.environment.SETTING"
        assert refusal in push("refused").cause
        for code in ("--source team/app@0a1b2c3", f"--image {V3} --apply-settings"):
            assert refusal in " ".join(operator.run(4, f"deploy {code} --yes").split())
        operator.run(0, f"deploy --image {V2} --dry-run")  # a plain image may be a rollback

        stack.update("second", hashes)
        assert push("deployed").at == "Deployed"
        versions = {source.version(task.set.revision) for task in world.service.staying}
        assert versions == {f"{V3}+second"}
