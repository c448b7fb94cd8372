"""Tests simulated deployments with the presets that ``init`` writes.

Each function named after a server maps a simulated node's state to that server's responses,
modelled on its documentation and bug reports.
"""

import json
from dataclasses import replace

import pytest

from guard_tests.crash.declared import Nodes
from guard_tests.crash.invariants import OLD
from guard_tests.crash.world import KINDS, RollingWorld
from quorumshift import registry
from quorumshift.adopt import presets
from quorumshift.config import load
from quorumshift_guard.servers.declared.control import CallResult
from tests.crash.faults import read

pytestmark = pytest.mark.extended


def typesense(state):
    role = 1 if state["leads"] or state["members"] == 1 else 4  # 1: leader, 4: follower
    return {"/health": {"ok": state["ready"]}, "/debug": {"state": role}}


def rqlite(state):
    nodes = [{"id": str(number)} for number in range(state["members"])]
    return {"/readyz": state["ready"], "/status": {"store": {"nodes": nodes}}}


def qdrant(state):
    result = {"raft_info": {"role": "Follower"}, "peers": dict.fromkeys(range(state["members"]))}
    return {"/readyz": state["ready"], "/cluster": {"result": result}}


def keycloak(state):
    metrics = b"# TYPE vendor_cluster_size gauge\nvendor_cluster_size %.1f\n" % state["members"]
    return {"/health/ready": state["ready"], "/metrics": metrics}


def zeebe(state):
    healthy = state["members"] > 1 and not state.get("dead")
    return {"/actuator/health/readiness": state["ready"], "/actuator/health/status": healthy}


class ModelledNodes(Nodes):
    """Translates the simulated node's state into a server's responses. ``False`` becomes a 503."""

    def _send_http(self, method, address, path, body=None):
        answer, status, state = super()._send_http(method, address, path, body)
        if not status:
            return answer, status, state
        response = self._server.world.api(json.loads(state))[path.partition("?")[0]]
        status = 200 if response else 503
        answer = CallResult(False, f"GET {path} returned {status}", has_error_status=not response)
        content = response if isinstance(response, bytes) else json.dumps(response).encode()
        return answer, status, content


class Deployment(RollingWorld):
    """A simulation in which another tool deploys the second of two ``images``.

    ``shape``: "static" for one service per node, or "pool" for one shared service.
    ``faults``: a schedule for ``tests/crash/faults.py``. With ``bad:joins@0``, the new version
    never joins the cluster; with ``bad:alarm@0``, it triggers an alarm.
    """

    def __init__(self, folder, api, shape, faults="", images=("acme/db:1", "acme/db:2")):
        (file := folder / "quorumshift.toml").write_text(
            presets.render_example_file(api.__name__, "db")
        )
        self.api, self._table = api, load(file).raft.options
        # With `lone`, a node that hasn't joined reports ready, but counts only itself.
        super().__init__(read(faults, KINDS), engine=f"rolling:{shape},declared,outside,lone")
        pinned = (f"{image}@sha256:{str(number) * 64}" for number, image in enumerate(images))
        self.aws.source.revisions[OLD], self._new_image = pinned
        self._original = {*self.service.tasks}

    def _make_settings(self, engine):
        return replace(super()._make_settings(engine), raft_options=self._table)

    def _wrapped(self, raft):
        return registry.engine("rolling").raft(self, ModelledNodes(self.server, raft))

    def register(self, name):
        revision = super().register(name)
        self.aws.source.revisions[revision] = self._new_image
        return revision

    def outcome(self):
        """Run the deployment, and return its final state and the number of original tasks left."""
        self.run()
        return self.first.ended.at, len(self._original & {*self.service.tasks})

    @property
    def notifications(self):
        return " ".join(word for *_, text in self.aws.messages for word in text.split())


@pytest.mark.parametrize(
    ("api", "shape", "reason"),
    [
        (typesense, "pool", "claim to be the leader"),
        (typesense, "static", "claim to be the leader"),
        (rqlite, "static", "is alone"),
        (keycloak, "pool", "is alone"),
        (zeebe, "static", "/actuator/health/status returned 503"),
    ],
)
def test_a_node_that_reports_ready_without_joining_is_rolled_back(tmp_path, api, shape, reason):
    assert Deployment(tmp_path, api, shape).outcome() == ("Deployed", 0)
    bad = Deployment(tmp_path, api, shape, "bad:joins@0")
    assert bad.outcome() == ("RolledBack", 2)  # only one of the three tasks was replaced
    assert reason in bad.notifications


def test_old_zeebe_brokers_with_dead_partitions_do_not_block_the_upgrade(tmp_path):
    upgrade = Deployment(tmp_path, zeebe, "static")
    healthy_state = upgrade.server.state

    def state(address, reports):
        running = {task.address: task.set.revision for task in upgrade.service.tasks}
        found = healthy_state(address, reports)
        return found and found | {
            "dead": running.get(address) == OLD and len({*running.values()}) > 1
        }

    upgrade.server.state = state
    assert upgrade.outcome() == ("Deployed", 0)


@pytest.mark.parametrize(
    ("api", "shape", "images", "converted"),
    [
        (qdrant, "static", ("qdrant/qdrant:v1.7.3", "qdrant/qdrant:v1.8.1"), "volume"),
        (qdrant, "static", ("qdrant/qdrant:v1.8.1", "qdrant/qdrant:v1.8.1-unprivileged"), ""),
        (zeebe, "static", ("camunda/zeebe:8.7.9", "camunda/camunda:8.8.0"), "volume"),
        (keycloak, "pool", ("keycloak/keycloak:26.1.0", "keycloak/keycloak:26.2.0"), "database"),
        (keycloak, "pool", ("keycloak/keycloak:26.1.0", "keycloak/keycloak:26.1.4"), ""),
    ],
)
def test_an_alarm_rolls_back_unless_the_data_was_migrated(tmp_path, api, shape, images, converted):
    """``converted`` is the storage that the new version migrates, or empty if it migrates none."""
    upgrade = Deployment(tmp_path, api, shape, "bad:alarm@0", images)
    ending, _ = upgrade.outcome()
    assert (ending == "RolledBack") == (not converted)
    assert (f"has already opened the {converted}" in upgrade.notifications) == bool(converted)
