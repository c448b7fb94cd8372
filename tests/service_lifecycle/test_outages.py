"""An operator gets a fix into an etcd service that is down, by following what the commands print.

The test runs this module as a program, like ``test_acceptance.py``.
"""

import base64
import json
import subprocess
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

from tests.docs.recipes import find_recipes
from tests.service_lifecycle.terminal import Terminal

ROLLED_BACK, REFUSED = 3, 4
TIMEOUT_SECONDS = 180
QUOTA = "service.environment.ETCD_QUOTA_BACKEND_BYTES"
LARGE_VALUE = "x" * 400_000
FULL_DATABASE_MANUAL = "quorumshift manual recovery#the-database-is-full"


@pytest.mark.slow
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("outage", "engine"),
    [
        ("every-task-is-gone", "codedeploy"),
        ("every-task-is-gone", "ecs"),
        ("the-database-is-full", "ecs"),
    ],
)
def test_a_fix_is_deployed_to_a_service_that_is_down(outage, engine, tmp_path):
    """``test_restore.py`` raises the quota of a full database with CodeDeploy."""
    command = [sys.executable, "-m", __name__, outage, engine, tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


class Client:
    """Uses etcd's JSON API through the load balancer."""

    def __init__(self, account):
        self.url = f"http://{account.world.block.balancer}:2379"

    def put(self, key, value="v"):
        """Write a key, and return the error or an empty string."""
        return self._post("put", key=key, value=value).get("error", "")

    def has(self, key):
        return "kvs" in self._post("range", key=key)

    def _post(self, operation, **fields):
        body = {name: base64.b64encode(text.encode()).decode() for name, text in fields.items()}
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            url = f"{self.url}/v3/kv/{operation}"
            with opener.open(url, json.dumps(body).encode(), 30) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            return {"error": f"{error.code} {error.read().decode()}"}


def wait_until(condition, what):
    from awsstage.core.limits import LoadAwareTimeout

    limit = LoadAwareTimeout(TIMEOUT_SECONDS, interval=1)
    while not condition():
        assert not limit.is_over(), f"timed out waiting for {what}"
        time.sleep(0.2)


def lose_every_task(account):
    tasks = set(account.list_tasks())
    for task in tasks:
        account.ecs.kill(task)
    wait_until(lambda: tasks.isdisjoint(account.list_tasks()), "the tasks to stop")


def deploy_and_recover(account, terminal, image):
    output = terminal.run(f"quorumshift deploy --image {image} --allow-degraded --yes")
    assert "Deployed (the cluster has no data)" in output
    assert "green 10%" not in output
    status = terminal.run_for_json("quorumshift status")
    assert (status["quorum"], status["nextCommand"]) == (False, "quorumshift recover")
    next_command = terminal.run_for_json("quorumshift watch")["next"]
    terminal.run(f"{next_command} --confirm orders")
    wait_until(lambda: Client(account).has("first"), "the restored data")
    wait_until(lambda: list(account.list_tasks().values()) == [True] * 3, "three locked voters")


def survive_the_loss_of_every_task(account, terminal):
    # S3 dates objects in whole seconds, and this snapshot must be newer than `install`'s.
    installed_at = int(time.time())
    wait_until(lambda: int(time.time()) > installed_at, "the next second")
    event = {"execution": {"name": "release-1", "startTime": "2027-01-01T00:00:00Z"}}
    function = account.configuration.names.function("SaveSnapshot")
    account.world.client("lambda").invoke(FunctionName=function, Payload=json.dumps(event))

    # Without etcd in its image, the launcher exits at startup, and ECS keeps replacing the tasks.
    (etcd,) = (account.world.directory / "image-1").rglob("etcd")
    etcd.unlink()
    lose_every_task(account)
    assert "--allow-degraded" in terminal.run("quorumshift deploy --image v2 --yes", REFUSED)
    terminal.run(
        "quorumshift deploy --image v2 --allow-degraded --yes --approval --wait-until approval"
    )
    terminal.run("quorumshift stop --no-wait")
    assert "the service is still down" in terminal.run("quorumshift watch", ROLLED_BACK)
    deploy_and_recover(account, terminal, "v2")

    terminal.run("aws ecr batch-delete-image --repository-name orders --image-ids imageTag=v2")
    lose_every_task(account)
    deploy_and_recover(account, terminal, "v3")


def raise_the_quota(account, terminal):
    from quorumshift_rehearsal.programs.etcd import find_etcd

    client = Client(account)
    keys = (f"large/{number}" for number in range(1000))
    wait_until(lambda: "space exceeded" in client.put(next(keys), LARGE_VALUE), "a full database")
    options = "--apply-settings --allow-degraded"
    assert options in terminal.run("quorumshift deploy --image v2 --yes", REFUSED)
    terminal.provisioner = "install"
    terminal.update_stacks({QUOTA: "80000000"})
    output = terminal.run(f"quorumshift deploy {options} --yes")
    assert "Deployed (the cluster rejects writes)" in output
    assert terminal.run_for_json("quorumshift watch")["next"] == FULL_DATABASE_MANUAL
    assert "space exceeded" in client.put("later")

    # The Cloud Map name resolves to the tasks' addresses.
    task = next(task for task in account.ecs.tasks() if task.pid and task.protected)
    terminal.variables["ETCDCTL_ENDPOINTS"] = f"{task.address}:{account.configuration.service.port}"
    terminal.variables["PATH"] += f":{find_etcd().files['etcdctl'].parent}"
    (disarm,) = find_recipes("etcdctl alarm disarm")
    terminal.run(disarm)
    assert client.put("later", LARGE_VALUE) == ""
    assert client.has("large/0")
    terminal.run("quorumshift verify")


def main(outage, engine, folder):
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import
    from tests.service_lifecycle.service import SETTINGS

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd")
    settings = SETTINGS | {"deployment.engine": engine, QUOTA: "4000000"}
    settings["raft.secure"] = False  # the client goes through the load balancer
    if outage == "every-task-is-gone":  # the default shift must not delay the fix
        del settings["deployment.config"]
    terminal.edit_configuration(settings)
    with EmptyAccount(terminal) as account:
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        for tag in ("v1", "v2", "v3"):
            account.push_image(tag)
        terminal.run("quorumshift install --yes")
        wait_until(lambda: not Client(account).put("first"), "the first write")
        if outage == "every-task-is-gone":
            survive_the_loss_of_every_task(account, terminal)
        else:
            raise_the_quota(account, terminal)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], Path(sys.argv[3]))
