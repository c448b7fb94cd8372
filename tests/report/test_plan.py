"""Tests the text and JSON output of ``quorumshift plan`` for a blue/green handover.

The text has a table of steps, whose last two columns are "green can stop" and "blue can stop". A
failure grid then shows the effect of losing each node at each step. ``fleet(3, 2)`` observes blue
voters at the addresses b1 to b3, and green tasks at g1 and g2 (see tests/domain/strategies.py).
"""

import json
import os
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.registry import server_kind
from quorumshift.report.model.forecast import PredictedOutcome, TaskLoss
from quorumshift.report.model.nodes import NodeNames
from quorumshift.report.read.blue_green_forecast import build_handover_plan
from quorumshift.report.read.handover_simulation import preview_handover
from quorumshift.report.render.plan import (
    LOSS_LEGEND,
    OUTCOME_LABELS,
    format_loss_cell,
    format_plan,
)
from tests.domain.strategies import ETCD, NEITHER, fleet
from tests.report.sample_plans import preview_planner_case

PAGES = Path(__file__).parent.parent / "testdata" / "plan"


def format_handover_plan(preview, width=100):
    return format_plan(build_handover_plan(preview), width)


@pytest.mark.parametrize(
    ("name", "width"),
    [
        ("locks-come-before-the-first-change", 80),
        ("a-silent-voter-leaves-before-a-healthy-one", 100),
        ("one-task-cannot-be-locked", 100),
        ("an-election-is-waited-for", 100),
        ("back-past-the-point-of-no-return", 120),
        ("a-first-contract-cluster-moves-to-green", 80),
        ("back-under-a-first-contract-leader-moves-leadership-first", 100),
    ],
)
def test_plan_text_matches_the_golden_file(name: str, width: int) -> None:
    page = format_handover_plan(preview_planner_case(name), width) + "\n"
    path = PAGES / f"{name}.{width}.txt"
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        path.write_text(page)
    assert page == path.read_text()


@pytest.mark.parametrize("width", [80, 100, 120])
def test_three_node_plan_fits_the_terminal_width(width: int) -> None:
    page = format_handover_plan(preview_handover(fleet(3, 0), Colour.GREEN, ETCD, Policy()), width)
    assert max(len(line) for line in page.splitlines()) <= width


@pytest.mark.extended
def test_failure_grid_is_split_to_fit_the_width_with_many_nodes() -> None:
    page = format_handover_plan(preview_handover(fleet(9, 9), Colour.GREEN, ETCD, Policy()), 100)
    grid = page[page.index("If a node fails") :]
    assert max(len(line) for line in grid.splitlines()) <= 100
    assert grid.count("step") >= 2  # each part has its own header
    heads = " ".join(line for line in grid.splitlines() if " step " in line)
    assert {f"{colour}{at}" for colour in "bg" for at in range(1, 10)} <= set(heads.split())


def test_divider_precedes_the_first_step_at_which_the_quorum_needs_green() -> None:
    lines = format_handover_plan(
        preview_planner_case("locks-come-before-the-first-change")
    ).splitlines()
    (mark,) = [at for at, line in enumerate(lines) if "the quorum needs green" in line]
    assert "yes" in lines[mark - 1].split()
    assert lines[mark + 1].split()[-2:] == ["no", "no"]


def test_divider_precedes_the_first_step_at_which_blue_has_a_quorum_again() -> None:
    lines = format_handover_plan(
        preview_planner_case("back-past-the-point-of-no-return")
    ).splitlines()
    (mark,) = [at for at, line in enumerate(lines) if "blue alone has a quorum again" in line]
    assert [lines[at].split()[-2] for at in (mark - 1, mark + 1)] == ["no", "yes"]


def test_nodes_have_short_names_in_the_order_of_their_addresses() -> None:
    """The member at address b1 has no task, so it's named x1, and address b2 gets the name b1.
    Consecutive names with the same suffix are collapsed into a range."""
    observation = fleet(11, 2, gone="b1")
    nodes = NodeNames(observation)
    assert nodes["b1"] == "x1"
    assert (nodes["b2"], nodes["b9"], nodes["b10"]) == ("b1", "b8", "b9")
    three = ["b2", "b3", "b4"]
    assert nodes.format_group(three, {}) == "b1-b3"
    assert nodes.format_group(three, {"b3": "*"}) == "b1 b2* b3"
    assert nodes.format_group([*three, "g1"], dict.fromkeys(three, "*")) == "b1*-b3* g1"
    assert nodes.format_group(["b2", "b4", "b5"], {}) == "b1 b3 b4"


@pytest.mark.parametrize(
    ("death", "says"),
    [
        (TaskLoss("a", RaftRole.VOTER, 1, False, PredictedOutcome.GOES_ON), "1 go"),
        (TaskLoss("a", RaftRole.VOTER, 0, True, PredictedOutcome.TURNS_BACK), "0 back~"),
        (TaskLoss("a", RaftRole.VOTER, -1, True, PredictedOutcome.QUORUM_LOST), "LOST~"),
        (TaskLoss("a", RaftRole.LEARNER, 1, False, PredictedOutcome.GOES_ON), "1 go"),
        (TaskLoss("a", RaftRole.NON_MEMBER, 1, False, PredictedOutcome.GOES_ON), "."),
        (TaskLoss("a", RaftRole.NON_MEMBER, 1, False, PredictedOutcome.WAITS), "1 wait"),
    ],
)
def test_failure_grid_cell_shows_the_tolerance_outcome_and_election_marker(
    death: TaskLoss, says: str
) -> None:
    """``TaskLoss`` takes the address, role, remaining tolerance, whether an election follows
    (``~``), and the outcome. A dot means that the loss has no effect."""
    assert format_loss_cell(death) == says


def test_every_predicted_outcome_has_a_label_in_the_legend() -> None:
    assert set(OUTCOME_LABELS) == set(PredictedOutcome)
    assert set(OUTCOME_LABELS.values()) <= set(LOSS_LEGEND)


def test_plan_json_keys_are_stable() -> None:
    document = to_json(preview_planner_case("locks-come-before-the-first-change"))
    assert sorted(document) == [
        "bakeMinutes",
        "bakeSeconds",
        "busy",
        "changes",
        "deployment",
        "dialect",
        "due",
        "ending",
        "forecast",
        "goal",
        "imagined",
        "irreversible",
        "minutes",
        "observation",
        "order",
        "outlook",
        "plan",
        "policy",
        "safe",
        "stopped",
    ]
    assert document["plan"]["decision"] == "step"
    assert document["forecast"][0][0] == {
        "address": "b1",
        "standing": "voter",
        "tolerance": 0,
        "election": True,
        "outlook": "goesOn",
    }
    row = document["plan"]["path"][1]
    assert {"voters", "learners", "leader", "locked", "quorum", "tolerance"} <= set(row)
    assert {"greenMayVanish", "blueMayVanish", "pointOfNoReturn", "step"} <= set(row)


def test_plan_in_the_manual_matches_the_real_output() -> None:
    observation = from_json(
        ClusterObservation, json.loads((PAGES / "nobody-deploys.json").read_text())
    )
    page = (
        format_handover_plan(
            preview_handover(
                observation, Colour.GREEN, server_kind("etcd").capabilities(), Policy()
            ),
            80,
        )
        + "\n"
    )
    shown, docs = (
        PAGES / "nobody-deploys.80.txt",
        Path(__file__).parents[2] / "docs" / "blue-green" / "handover.md",
    )
    path = page[page.index(" # step") : page.index("* locked by")]
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        shown.write_text(page)
        before, rest = docs.read_text().split("```text\n", 1)
        docs.write_text(f"{before}```text\n{path}" + rest[rest.index("```\n") :])
    assert page == shown.read_text()
    assert f"```text\n{path}```\n" in docs.read_text()


def test_irreversible_plan_shows_the_step_after_which_rollback_is_impossible() -> None:
    preview = replace(
        preview_handover(fleet(3, 3), Colour.GREEN, ETCD, Policy()), irreversible=True
    )
    page = " ".join(format_handover_plan(preview).split())
    removals = [
        row.step is not None and row.step.kind is StepKind.REMOVE for row in preview.plan.path
    ]
    last = max(at for at, removal in enumerate(removals) if removal)
    assert f"cannot be rolled back once the last old voter is removed (step {last})." in page
    rest = replace(preview.plan, path=preview.plan.path[last:])
    over = replace(preview, plan=rest, forecast=preview.forecast[last:])
    assert "this deployment can no longer be rolled back" in " ".join(
        format_handover_plan(over).split()
    )
    assert "be rolled back" not in format_handover_plan(replace(preview, goal=Colour.BLUE))


def test_plan_explains_the_cost_of_a_server_without_learners_or_leadership_transfer() -> None:
    preview = preview_handover(fleet(4, 4), Colour.GREEN, NEITHER, Policy())
    # The leader's task is stopped in the second-to-last step.
    page, ends = " ".join(format_handover_plan(preview).split()), len(preview.plan.path) - 2
    assert f"step {ends} stops the leader's task and writes pause for one election" in page
    assert "a new voter counts as failed until it has caught up" in page
    assert "The quorum survives a single node failure at every step" in page
