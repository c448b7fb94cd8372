"""Tests that the guard's output gives each node a stable name, which never passes to another node.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200) and ``each`` (one service per node at
100/200). The fault ``bad:voter@0+120`` crashes each new voter after 120 seconds. The first argument
of ``run`` and ``json`` is the expected exit code (2: invalid usage, 3: rolled back, 4: refused or
unhealthy).

node-N starts at 10.0.0.N, and new tasks are at 10.1.0.x. Names such as ``b2`` (old) and ``g1``
(new) are positional. A simulated task's ARN is ``arn:ADDRESS``. The guard is named ``shop``. In
``world``, ``watcher.wrong`` has the violated invariants, which fail the test unless cleared.
"""

import re
import sys

import pytest

from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.terminal import terminal
from quorumshift.domain.cluster.naming import build_node_names, replace_addresses_with_names
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.report.model.nodes import NodeNames
from tests.adapters.aws.api import make_client_error

pytestmark = pytest.mark.extended

ARN = "arn:aws:ecs:us-east-1:123456789012:task/main/"


def read_tasks_by_name(cli):
    """Return each node's task ARN, by the node's name in ``status``."""
    return {row["stableName"]: row["task"] for row in cli.json(0, "status")["nodes"]}


@pytest.mark.parametrize("shape", ["static", "each"])
def test_a_node_keeps_the_name_of_its_service_when_a_task_restarts(shape, tmp_path):
    with terminal(shape, tmp_path) as cli:
        before = read_tasks_by_name(cli)
        assert list(before) == ["node-1", "node-2", "node-3"]
        assert "Replaced." in cli.run(0, "replace node-1 --yes")
        assert [read_tasks_by_name(cli)[name] == task for name, task in before.items()] == [
            False,
            True,
            True,
        ]
        assert re.search(r" node-1 10\.1\.0\.1 .* node-2 10\.0\.0\.2 ", cli.run(0, "status"))
        assert [row["name"] for row in cli.json(0, "status")["nodes"]] == ["b1", "b2", "b3"]


@pytest.mark.parametrize("command", ["verify", "deploy --dry-run"])
def test_failed_health_check_identifies_the_node_by_name_instead_of_address(command, tmp_path):
    with terminal("static", tmp_path) as cli:
        hang_services(cli, "node-3")
        cli.wait(60)
        said = cli.run(4, command)
        assert "node-3" in said
        assert "10.0.0." not in said


def test_verify_falls_back_to_addresses_if_the_name_lookup_is_denied(tmp_path, monkeypatch):
    def denied(*_):
        raise make_client_error("AccessDeniedException")

    with terminal("static", tmp_path) as cli:
        assert "voters node-1, node-2, node-3; leader node-" in cli.run(0, "verify")
        assert cli.json(0, "verify")["evidence"]["voters"][0] == "10.0.0.1"
        monkeypatch.setattr("quorumshift_guard.report.status.add_service_details", denied)
        assert re.search(
            r"Could not look up the node names: .* voters 10\.0\.0\.1", cli.run(0, "verify")
        )


def test_in_one_service_status_and_plan_name_a_node_after_its_task(tmp_path):
    with terminal("double", tmp_path) as cli:
        found = read_tasks_by_name(cli)
        assert len(found) == 3
        for name, task in found.items():
            assert task.rpartition("/")[2].startswith(name)
            assert f"release {name} " in cli.run(0, "plan")


def test_replace_by_a_positional_name_like_b2_requires_interactive_confirmation(
    tmp_path, monkeypatch
):
    with terminal("static", tmp_path) as cli:
        assert "may now refer to a different node" in cli.run(2, "replace b2 --yes")
        asked = []
        monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
        monkeypatch.setattr("tests.cli.simulated.terminal._Stream.isatty", lambda _: True)
        monkeypatch.setattr("quorumshift.cli.prompts.ask_yes_no", asked.append)
        assert "currently refers to 10.0.0.2" in cli.run(4, "replace b2")
        assert asked == ["Replace the node in service node-2? [y/N] "]


def test_replace_accepts_service_slash_task_only_if_the_task_is_in_that_service(tmp_path):
    with terminal("static", tmp_path) as cli:
        task = cli.json(0, "status")["nodes"][1]["task"].rpartition("/")[2]
        assert f"node 'node-1/{task}' not found" in cli.run(2, f"replace node-1/{task} --yes")
        assert "Service node-2 now runs a new task" in cli.run(0, f"replace node-2/{task} --yes")


def test_twins_and_nodes_without_a_task_get_distinct_names():
    one, twin, other = (ARN + start * 4 for start in ("0123abcd", "4567abcd", "89ababcd"))
    tasks = {"10.0.0.1": None, "10.0.0.2": other, "10.0.0.10": twin, "10.0.0.9": one, "new": "new"}
    assert build_node_names(tasks, {one: "zk-2", twin: "zk-2", other: "zk-10"}) == {
        "10.0.0.9": "zk-2/0123ab",
        "10.0.0.10": "zk-2/4567ab",
        "10.0.0.2": "zk-10",
        "10.0.0.1": "10.0.0.1",
        "new": "new",
    }


def test_task_ids_with_the_same_prefix_are_shown_in_full():
    tasks = {"a": f"{ARN}0123abcd", "b": f"{ARN}0123abef", "c": f"{ARN}4567abcd"}
    assert build_node_names(tasks, {}) == {"a": "0123abcd", "b": "0123abef", "c": "4567ab"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("10.0.0.1 is down, and so is 10.0.0.12.", "zk-1 is down, and so is zk-2."),
        ("10.0.0.1 (zk-1) leads", "zk-1 leads"),
        ("10.0.0.123, 110.0.0.1 and 10.0.0.1:2181", None),  # `None`: the text is unchanged
        ("http://10.0.0.1/health", None),
    ],
)
def test_an_address_in_a_sentence_becomes_a_name(text, expected):
    assert replace_addresses_with_names(text, {"10.0.0.1": "zk-1", "10.0.0.12": "zk-2"}) == (
        expected or text
    )


@pytest.mark.parametrize("hung", [("node-3",), ("node-2", "node-3")])
def test_status_shows_a_hung_static_node_in_a_single_row(hung, tmp_path):
    with terminal("static", tmp_path) as cli:
        hang_services(cli, *hung)
        shown = cli.run(0, "status")
        assert tuple(re.findall(r"(node-\d) 10\S+ - sample:11 unreachable locked", shown)) == hung
        # A second row would list the member by its DNS name, as if its task had stopped.
        assert not re.search("sample.local|has stopped", shown)
        cli.world.watcher.wrong.clear()


def test_watch_and_the_notification_identify_the_crashed_node(tmp_path):
    """node-1 is the leader, so node-2 is replaced first."""
    with terminal("static", tmp_path, "bad:voter@0+120") as cli:
        cli.somebody_deploys()
        watched = cli.run(3, "watch")
        assert re.findall(r"stage (\S+) failed", watched) == ["node-2"]
        _, subject, message = cli.world.aws.messages[-1]
        assert subject == "shop: rolled back: node-2 failed (VoterCrashed)"
        happened, serves, then, *_ = message.splitlines()
        assert re.match(r"Rolled back to .+ failed on node-2 \(VoterCrashed\)", happened)
        assert "Cause: a new task in node-2 stopped" in happened
        assert serves.startswith("The cluster is available.")
        assert re.match(
            r"Next: .*`quorumshift logs --execution \S+ --guard shop --region us-east-1`", then
        )
        assert "ECS cluster: sample-cluster" in message
        # No output uses a numbered or positional name.
        assert not re.search(r"Node \d|\b[bgx]\d\b", f"{watched} {message} {cli.run(0, 'history')}")


@pytest.mark.parametrize("shape", ["static", "double"])
@pytest.mark.parametrize(
    ("faults", "code"),
    [
        pytest.param("", 0, id="good version"),
        pytest.param("bad:voter@0+120", 3, id="the new version crashes as a voter"),
    ],
)
def test_the_timeline_calls_no_node_by_its_address(shape, faults, code, tmp_path):
    with terminal(shape, tmp_path, faults) as cli:
        watched = cli.run(code, f"deploy --image sha256:{'a' * 64} --yes")
        assert len(re.findall(r"voters are healthy \((?:one )?leader", watched)) >= 2
        assert re.findall(r".{40}(?<!arn:)\b10\.\d+\.\d+\.\d+", watched) == []


def test_report_gives_a_new_name_to_a_task_that_reuses_an_address():
    names, numbers = None, []
    for task in ("first", "first", None, "second", "second"):
        node = Node("10.0.0.1", Colour.GREEN if task else Colour.NONE, RaftRole.VOTER, task)
        names = NodeNames(
            ClusterObservation(0, (node,), 1, MemberListSource.CONFIRMED), names, by_task=True
        )
        numbers.append(names["10.0.0.1"])
    assert numbers == ["g1", "g1", "g1", "g2", "g2"]
