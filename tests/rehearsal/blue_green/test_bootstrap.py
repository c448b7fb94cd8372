"""Tests cluster bootstrap end to end: the stacks, the packaged Lambda functions with their roles,
the DynamoDB table, and tasks that respond over HTTP.

The simulated AWS runs in a subprocess, because other tests use the same stack names.
"""

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from awsstage.core.world import ACCOUNT, REGION
from quorumshift.adapters.aws.bootstrap_table import BootstrapTable
from quorumshift.config.settings import bootstrap_table
from quorumshift.domain.reconciler.bootstrap import BootstrapState
from quorumshift.function_specs import BOOTSTRAP
from quorumshift.names import KEEP, RECONCILE, RECOVER, Names
from tests.synthesized import BOOTSTRAPPED, BY_ECS, HTTP, ROOT, synthesized

NAMES = Names("sample")


@pytest.mark.slow
@pytest.mark.parametrize("engine", [{}, BY_ECS], ids=["codedeploy", "ecs"])
def test_cluster_is_bootstrapped_once_and_only_recover_bootstraps_it_again(engine):
    assembly = synthesized(HTTP, BOOTSTRAPPED | engine)
    command = [sys.executable, "-m", __name__, str(assembly)]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def run_scenario(stage, assembly):
    from moto.sns import sns_backends

    from awsstage.cloudformation.provision import provision

    ecs, table = stage.client("ecs"), stage.client("dynamodb")
    store = BootstrapTable(table, bootstrap_table(NAMES.service))

    def until(condition):
        while not (result := condition()):
            assert not stage.events("error"), stage.events("error")
            time.sleep(0.1)
        return result

    def tasks():
        return ecs.list_tasks(cluster=NAMES.cluster, serviceName=NAMES.service)["taskArns"]

    def locked():
        protections = ecs.get_task_protection(cluster=NAMES.cluster, tasks=tasks())[
            "protectedTasks"
        ]
        return sum(protection["protectionEnabled"] for protection in protections)

    def running():
        record = store.read()
        return record if record and record.state is BootstrapState.RUNNING else None

    def invoke(function, **event):
        name, payload = NAMES.function(function), json.dumps(event)
        answer = stage.client("lambda").invoke(FunctionName=name, Payload=payload)
        return json.load(answer["Payload"])

    def used(*functions):
        names = [NAMES.function(function) for function in functions]
        return {call.action for call in stage.calls() if call.caller in names}

    def list_alerts():
        """Return the functions' notifications, except the warning of missing checksums."""
        (topic,) = sns_backends[ACCOUNT][REGION].topics.values()
        return [
            message
            for _, message, subject, attributes, _ in topic.sent_notifications
            if attributes and "the copies can't be compared" not in subject
        ]

    stage.push(NAMES.repository, "v1", "tests.rehearsal.blue_green.bootstrap_node")
    provision(stage.world, assembly)
    first = until(running)
    assert len(first.nodes) == 3
    until(lambda: locked() == 3)
    # No Lambda function sent an alert about the first bootstrap.
    assert list_alerts() == []

    for task in tasks():
        ecs.stop_task(cluster=NAMES.cluster, task=task)
    until(lambda: any("quorumshift recover" in message for message in list_alerts()))
    plan = invoke(RECOVER)["plan"]
    assert plan["decision"] == "bootstrap", plan
    assert "until you run `quorumshift recover`" in invoke(KEEP)["failed"][0]
    assert store.read() == first
    assert invoke(RECOVER, way=f"bootstrap-{plan['recordVersion']}")["done"]
    assert not {node.node for node in running().nodes} & {node.node for node in first.nodes}
    until(lambda: locked() == 3)

    # BOOTSTRAP lists the IAM actions that each function is granted for bootstrapping.
    assert used(RECONCILE, KEEP) >= {*BOOTSTRAP[RECONCILE], *BOOTSTRAP[KEEP]}
    assert used(RECOVER) >= set(BOOTSTRAP[RECOVER])
    assert not stage.events("error")


if __name__ == "__main__":
    from awsstage.stage import Stage

    with tempfile.TemporaryDirectory() as folder, Stage(Path(folder)) as running_stage:
        run_scenario(running_stage, Path(sys.argv[1]))
