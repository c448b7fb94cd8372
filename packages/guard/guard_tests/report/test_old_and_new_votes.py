"""Tests that ``watch`` counts a voter as new only if it runs the version being deployed.

The ``static`` playground is a simulated guarded cluster with one ECS service for each of its three
nodes. ``somebody_deploys`` updates the services as another tool, such as Terraform, would.
"""

import re

import pytest

from guard_tests.simulations.playground import playground

pytestmark = pytest.mark.extended


def watch_votes(terminal):
    terminal.printed = ""
    terminal.run(0, "watch")
    lines = re.findall(r"\d  votes +(.*)", terminal.printed)
    return [line for line in lines if "missing" not in line]


def test_nodes_are_old_until_the_tool_has_updated_their_services(tmp_path):
    with playground("static", tmp_path) as terminal:
        terminal.somebody_deploys()
        assert watch_votes(terminal) == ["3 old", "2 old, 1 new", "1 old, 2 new", "3 new"]


def test_a_serial_deployment_counts_the_nodes_that_earlier_executions_replaced(tmp_path):
    with playground("static", tmp_path) as terminal:
        revision, votes = terminal.world.register("v2"), []
        for service in ("node-1", "node-2", "node-3"):
            terminal.world.service.update(service, revision)
            terminal.wait(10)
            votes.append(watch_votes(terminal))
    assert votes == [
        ["3 old", "2 old, 1 new"],
        ["2 old, 1 new", "1 old, 2 new"],
        ["1 old, 2 new", "3 new"],
    ]
