"""Fixtures and steps for the tests that act as an on-call engineer.

``V2`` and ``V3`` are the digests of the images tagged ``v2`` and ``v3``.
"""

import re

import pytest

from tests.cli.simulated.shell import open_shell
from tests.sample import REPOSITORY

V2, V3 = f"sha256:{'a' * 64}", f"sha256:{'b' * 64}"
RECONCILE_SECONDS = 700
"""Long enough for one run of the periodic reconciler."""


@pytest.fixture
def faults():
    """Inject no faults, unless a test parametrizes this with a schedule (tests/crash/faults.py)."""
    return ""


@pytest.fixture
def shell(layout, faults, tmp_path):
    """Yield a ``Shell`` for a healthy three-node cluster in the test's ``layout``."""
    with open_shell(layout, tmp_path, faults) as opened:
        opened.world.aws.source.tags.update(v2=V2, v3=V3)
        yield opened


def all_tasks(shell):
    return list(shell.world.service.tasks)


def locked_tasks(shell):
    return [task for task in all_tasks(shell) if task.locked(shell.world.hub.now)]


def voter_tasks(shell):
    """Return the tasks of the voters that are up."""
    addresses = {node.address for node in shell.world.cluster.voters() if node.up}
    return [task for task in all_tasks(shell) if task.address in addresses]


def voter_images(shell):
    return [shell.world.aws.source.resolve(task.set.revision) for task in voter_tasks(shell)]


def assert_settles_on(shell, image):
    """Wait for any deployment to end. Three locked voters must remain, all running ``image``."""
    shell.until_ended()
    shell.wait(RECONCILE_SECONDS)
    assert voter_images(shell) == [image] * 3
    assert locked_tasks(shell) == voter_tasks(shell) == all_tasks(shell)


def deploy(shell, *tags):
    for tag in tags:
        shell.run(0, f"deploy --image {tag} --no-wait")
        shell.until_ended()


def deploy_until_a_new_node_votes(shell):
    shell.run(0, "deploy --image v3 --yes --no-wait")
    shell.until(lambda: V3 in voter_images(shell))


def deploy_with_another_tool(shell):
    register = shell.world.aws.source.ecs["register_task_definition"]
    registered = register(containerDefinitions=[{"image": f"{REPOSITORY}@{V2}"}])
    shell.world.update_all(registered["taskDefinition"]["taskDefinitionArn"])


def hang(shell, *hung):
    for task in hung:
        shell.world.cluster.at(task.address).up = False
    shell.world.service.touch()


def suspend_invariants(shell):
    """For scenarios that deliberately unlock a voter or lose the quorum."""
    shell.world.watcher.say = lambda *_: None


def stop_without_rollback(shell):
    """Choose "Stop deployment" in CodeDeploy's console."""
    engine = shell.world.engine
    deployment = engine.running()
    engine._undo = lambda _: None
    engine.stop(deployment)
    shell.until(lambda: deployment.over)
    del engine._undo


def pager_alerts(shell):
    """Return the event and the text of each notification that passes the pager's filter."""
    sent = zip(shell.world.aws.attributes, shell.world.aws.messages, strict=True)
    return [
        (attributes["event"], text)
        for attributes, (_, _, text) in sent
        if attributes["severity"] == "critical"
    ]


def recommended_command(shell):
    """Return the first command in the ``next`` row of ``status``, which must be on one line."""
    shell.printed = ""
    shell.run(0, "status")
    row = re.search(r"^next .*(\n .*)*", shell.printed, re.M)[0]
    command = re.search(r"`(.+?)`", row)
    return command and command[1]
