"""Tests that bootstrapping never creates a second cluster, unless an operator runs ``recover``.

``all@100 recover@200`` loses all tasks at second 100 and recovers at second 200, and ``+300`` is a
duration (see ``bootstrap.py``). ``wrong`` runs schedules and returns their invariant violations.
``world.tokens`` has an entry for each cluster that started, and ``world.formed`` for each that
reached a quorum.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.reconciler import bootstrap as rules
from quorumshift.usecases.cluster import bootstrap as usecase
from tests.crash.bootstrap import (
    KINDS,
    RECOVERED,
    BootstrapWorld,
    Table,
    of_calls,
    of_losses,
    of_races,
    seeded,
    wrong,
)
from tests.crash.faults import read
from tests.crash.world import BEGAN

pytestmark = pytest.mark.extended

PHASES = {
    "tasks first": ((), 0, 6, {}),
    "functions first": ((), 8, 5, {"tasks_first": False}),
    "recovery": (RECOVERED, 200, 6, {}),
}
"""For each phase: the base schedule, the bootstrap's start and duration in seconds, and the options
for ``BootstrapWorld``."""
SLICES = [pytest.param(41, id="slice"), pytest.param(1, id="all", marks=pytest.mark.slow)]
"""Run every 41st schedule, or all of them in the slow suite."""


def run_bootstrap(faults="", **options):
    """Run a schedule, assert that it violates no invariant, and return the simulation."""
    world = BootstrapWorld(read(faults, KINDS), **options)
    assert world.run() == ()
    return world


def list_notification_subjects(world):
    return [subject.removeprefix("sample: ") for _, subject, _ in world.aws.messages]


@pytest.mark.parametrize("every", SLICES)
@pytest.mark.parametrize("phase", PHASES)
@pytest.mark.parametrize("faults", [of_calls, of_losses])
def test_single_fault_during_bootstrap_breaks_no_invariant(faults, phase, every):
    """``of_calls`` fails each API call in turn, and ``of_losses`` loses tasks between the calls."""
    *when, options = PHASES[phase]
    schedules = list(faults(*when, **options))
    assert len(schedules) > 100
    assert wrong(schedules[::every], **options) == []


def test_delayed_write_of_the_bootstrap_record_breaks_no_invariant():
    """While the write is delayed, a second function runs and tasks are lost."""
    assert wrong(of_races()) == []


@pytest.mark.parametrize("seeds", [30, pytest.param(2000, marks=pytest.mark.slow)])
def test_random_faults_during_bootstrap_break_no_invariant(seeds):
    schedules = map(seeded, range(seeds))
    assert [
        violation for faults, options in schedules for violation in wrong([faults], **options)
    ] == []


@pytest.mark.parametrize("reconcile", [True, False])
@pytest.mark.parametrize("tasks_first", [True, False])
def test_the_cluster_forms_within_seconds_and_nobody_is_notified(tasks_first, reconcile):
    """``machines.all`` holds the Step Functions executions that have started."""
    world = run_bootstrap(tasks_first=tasks_first, reconcile=reconcile)
    (formed,) = world.formed.values()
    assert formed - BEGAN < 15
    assert list_notification_subjects(world) == []
    assert bool(world.machines.all) == reconcile, "a handover locks the votes"


def test_bootstrap_check_costs_one_dynamodb_read_per_invocation_once_the_cluster_runs():
    world = run_bootstrap()
    ours = [one for one in world.calls.made if one.api in ("dynamodb", "nodes")]
    runs = [one for one in world.functions.invocations if one.began > BEGAN + 300]
    assert [one.operation for one in ours if one.at > BEGAN + 300] == ["get_item"] * len(runs)
    assert runs


def test_odd_voter_policy_bootstraps_three_of_four_tasks():
    """A process has a token once it has joined a cluster."""
    world = run_bootstrap(size=4, voters="odd")
    assert sum(bool(one.token) for one in world.processes.values()) == 3


@pytest.mark.parametrize("loss", ["all", "allReused"])
def test_losing_all_tasks_is_reported_once_and_starts_no_second_cluster(loss):
    """The replacement tasks are still sent the original bootstrap record. With ``allReused``, they
    also get the lost tasks' addresses."""
    world = run_bootstrap(f"{loss}@100")
    assert list_notification_subjects(world) == ["all members are lost"]
    assert len(world.tokens) == 1
    assert any(one.operation == "bootstrap" and one.at > BEGAN + 100 for one in world.calls.made)


@pytest.mark.parametrize("apart", [0, 0.2, 1, 5])
def test_two_concurrent_recoveries_create_only_one_new_cluster(apart):
    """The two clusters that form are the original one and the recovered one."""
    world = run_bootstrap(f"all@100 recover@200 recover@{200 + apart}")
    assert len(world.formed) == 2
    assert world.cluster.leads()
    assert any(one.done for one in world.recoveries)


def test_recover_offers_nothing_while_a_task_has_data():
    """The Raft API is unreachable, but no task is lost. ``agreed`` holds the offered plans, because
    the simulated operator confirms every plan."""
    assert run_bootstrap("outage:raft@100+300 recover@200").agreed == set()


def test_overdue_bootstrap_is_reported_once_and_completes_when_the_nodes_respond():
    """``outage:nodes`` blocks the bootstrap port of the three tasks, 10.0.0.1 to 10.0.0.3.
    ``messages[0][2]`` is the first notification's text."""
    world = run_bootstrap("outage:nodes@0+1500")
    assert list_notification_subjects(world) == ["the bootstrap is overdue"]
    expected = "from 10.0.0.1, 10.0.0.2 and 10.0.0.3 to POST /member on raft.bootstrap_port"
    assert expected in world.aws.messages[0][2]
    assert world.cluster.leads()


def test_lost_voter_is_replaced_during_a_dynamodb_outage():
    world = run_bootstrap("outage:dynamodb@50+3000 task@100")
    promoted = [one.at - BEGAN for one in world.calls.made if one.operation == "promote"]
    assert promoted
    assert promoted[-1] < 300


def unconditional_write(monkeypatch):
    """Plant a bug that writes the record without a condition. Return schedules that expose it."""
    put = Table.put_item
    monkeypatch.setattr(Table, "put_item", lambda self, Item, **_: put(self, Item))
    return of_races()


def naming_again_when_the_nodes_are_lost(monkeypatch):
    """Plant a bug that picks new bootstrap nodes when the first ones are lost. Return schedules
    that expose it."""

    def decide(record, observation, tasks):
        if record and record.state is rules.BootstrapState.NAMED:
            gone = not rules._can_form_quorum(record, tasks)
            record = replace(record, state=rules.BootstrapState.WAITING) if gone else record
        return rules.decide_bootstrap_step(record, observation, tasks)

    monkeypatch.setattr(usecase, "decide_bootstrap_step", decide)
    return (schedule for schedule in of_losses(seconds=6) if schedule[0].kind == "all")


@pytest.mark.parametrize("plant", [unconditional_write, naming_again_when_the_nodes_are_lost])
def test_invariant_checks_catch_a_planted_bug_that_creates_a_second_cluster(plant, monkeypatch):
    assert any(
        "a second cluster" in violation for one in plant(monkeypatch) for violation in wrong([one])
    )
