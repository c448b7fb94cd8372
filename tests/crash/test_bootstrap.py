"""At most one cluster, ever, unless an operator has recovered (``bootstrap.py`` has the world)."""

from dataclasses import replace

import pytest

from quorumshift.domain.recovery import bootstrap as rules
from quorumshift.usecases import bootstrap as usecase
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
"""The schedule before, the seconds in which it bootstraps, and the world's options."""
SLICES = [pytest.param(41, id="slice"), pytest.param(1, id="all", marks=pytest.mark.slow)]


def ran(faults="", **options):
    world = BootstrapWorld(read(faults, KINDS), **options)
    assert world.run() == ()
    return world


def subjects(world):
    return [subject.removeprefix("sample: ") for _, subject, _ in world.aws.messages]


@pytest.mark.parametrize("every", SLICES)
@pytest.mark.parametrize("phase", PHASES)
@pytest.mark.parametrize("faults", [of_calls, of_losses])
def test_single_faults(faults, phase, every):
    *when, options = PHASES[phase]
    schedules = list(faults(*when, **options))
    assert len(schedules) > 100
    assert wrong(schedules[::every], **options) == []


def test_late_writes():
    assert wrong(of_races()) == []


@pytest.mark.parametrize("seeds", [30, pytest.param(2000, marks=pytest.mark.slow)])
def test_several_faults(seeds):
    schedules = map(seeded, range(seeds))
    assert [said for faults, options in schedules for said in wrong([faults], **options)] == []


@pytest.mark.parametrize("reconcile", [True, False])
@pytest.mark.parametrize("tasks_first", [True, False])
def test_the_cluster_forms_within_seconds_and_nobody_is_notified(tasks_first, reconcile):
    world = ran(tasks_first=tasks_first, reconcile=reconcile)
    (formed,) = world.formed.values()
    assert formed - BEGAN < 15
    assert subjects(world) == []
    assert bool(world.machines.all) == reconcile, "a handover locks the votes"


def test_a_running_cluster_costs_one_read():
    world = ran()
    ours = [one for one in world.calls.made if one.api in ("dynamodb", "nodes")]
    runs = [one for one in world.functions.invocations if one.began > BEGAN + 300]
    assert [one.operation for one in ours if one.at > BEGAN + 300] == ["get_item"] * len(runs)
    assert runs


def test_only_as_many_nodes_are_named_as_should_vote():
    world = ran(size=4, voters="odd")
    assert sum(bool(one.token) for one in world.processes.values()) == 3


@pytest.mark.parametrize("loss", ["all", "allReused"])
def test_a_total_loss_is_reported_once_and_the_tasks_are_sent_the_record(loss):
    world = ran(f"{loss}@100")
    assert subjects(world) == ["all members are lost"]
    assert len(world.tokens) == 1
    assert any(one.operation == "bootstrap" and one.at > BEGAN + 100 for one in world.calls.made)


@pytest.mark.parametrize("apart", [0, 0.2, 1, 5])
def test_two_operators_make_one_cluster(apart):
    world = ran(f"all@100 recover@200 recover@{200 + apart}")
    assert len(world.formed) == 2
    assert world.cluster.leads()
    assert any(one.done for one in world.recoveries)


def test_recover_offers_nothing_while_a_task_has_data():
    assert ran("outage:raft@100+300 recover@200").agreed == set()


def test_an_overdue_bootstrap_is_reported_once_and_happens_when_it_can():
    world = ran("outage:nodes@0+1500")
    assert subjects(world) == ["the bootstrap is overdue"]
    expected = "from 10.0.0.1, 10.0.0.2 and 10.0.0.3 to POST /member on raft.bootstrap_port"
    assert expected in world.aws.messages[0][2]
    assert world.cluster.leads()


def test_votes_follow_the_tasks_while_the_table_is_out_of_order():
    world = ran("outage:dynamodb@50+3000 task@100")
    promoted = [one.at - BEGAN for one in world.calls.made if one.operation == "promote"]
    assert promoted
    assert promoted[-1] < 300


def unconditional_write(monkeypatch):
    put = Table.put_item
    monkeypatch.setattr(Table, "put_item", lambda self, Item, **_: put(self, Item))
    return of_races()


def naming_again_when_the_nodes_are_lost(monkeypatch):
    def decide(record, seen, tasks):
        if record and record.state is rules.BootstrapState.NAMED:
            gone = not rules._can_form_quorum(record, tasks)
            record = replace(record, state=rules.BootstrapState.WAITING) if gone else record
        return rules.decide_bootstrap_step(record, seen, tasks)

    monkeypatch.setattr(usecase, "decide_bootstrap_step", decide)
    return (one for one in of_losses(seconds=6) if one[0].kind == "all")


@pytest.mark.parametrize("plant", [unconditional_write, naming_again_when_the_nodes_are_lost])
def test_a_planted_bug_is_found(plant, monkeypatch):
    assert any("a second cluster" in said for one in plant(monkeypatch) for said in wrong([one]))
