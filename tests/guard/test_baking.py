"""Which new nodes must prove their version, and how a bake goes."""

from dataclasses import replace

import pytest

from quorumshift.domain.rules import Gate, Rule
from quorumshift.guard.decisions import baking
from quorumshift.guard.decisions.memory import Bake, Memory, Trouble
from tests.domain.handover.model.worlds import ETCD
from tests.guard.observations import DOWN, observation
from tests.guard.situations import record, version

MIXED, NEW = "good0 good0 new1 > new1", "s0/new1/2"
PROVES = version("new1").key_of_images
WHY = "n2 must vote for 300 s to prove its version."


def unproven(text, known, **memory):
    seen = observation(text, known)
    return [
        one.address for one in baking.unproven(seen, known, Memory(0.0, known.targets, **memory))
    ]


@pytest.mark.parametrize(
    ("text", "known", "memory", "nodes"),
    [
        (MIXED, {}, {}, ["n2"]),
        (MIXED, {}, {"baked": (PROVES,)}, []),
        (MIXED, {"earlier": "new0"}, {}, []),
        ("new1 | new1 | newer1", {}, {"bake": Bake("s0/new1/0", 0.0, done=True)}, ["n2"]),
        ("new1 | new1 | good0", {}, {"bake": Bake("s0/new1/0", 0.0)}, ["n0", "n1"]),
        ("good1 | good1", {"bakes": True}, {}, ["n0", "n1"]),  # a secret may have changed
        (
            "good1 | good1",
            {"bakes": True},
            {"baked": (version("good0").key_of_images,)},
            ["n0", "n1"],
        ),
        ("good1 | good1", {}, {}, []),
        ("good1 | new1", {"bakes": True}, {}, ["n1"]),
        ("good1 | new0", {"bakes": True, "targets": "good1"}, {}, ["n0"]),
    ],
)
def test_each_image_that_has_never_been_good_bakes_once(text, known, memory, nodes):
    targets = " ".join(one.split()[-1] for one in text.split("|"))
    known = record(**{"targets": targets, "good": "good0 good0 good0"} | known)
    assert unproven(text, known, **memory) == nodes


def test_a_task_that_has_pulled_another_image_than_its_successor_bakes_as_that():
    seen, known = observation("good1 good1 good1"), record("good1", bakes=True)
    (service,) = seen.services
    first, *others = service.tasks
    moved = replace(first, version=replace(version("moved1"), deployment="good1"))
    seen = replace(seen, services=(replace(service, tasks=(moved, *others)),))
    memory = Memory(0.0, known.targets, baked=(moved.version.key_of_images,))
    assert [one.address for one in baking.unproven(seen, known, memory)] == ["n1", "n2"]


def baked(bake=None, text=MIXED, troubles=None, **keys):
    known = record("new1 newer1", "good0 good0")
    seen, memory = observation(text, known, **keys), Memory(0.0, known.targets, bake=bake)
    memory = replace(memory, troubles=troubles or {})
    return baking.baked(seen, known, memory, baking.unproven(seen, known, memory), 300)


def test_it_begins_with_the_first_healthy_new_node_which_must_lead():
    memory, gate = baked()
    assert (memory.bake, gate) == (Bake(NEW, 1000.0), Gate(Rule.BAKING, WHY, "n2"))
    assert memory.bake.setbacks == 0
    assert baked(n2=DOWN) == (replace(memory, bake=None), None)
    assert baked(Bake("stopped", 1.0, 7, 1))[0].bake == Bake(NEW, 1000.0)
    assert baked(Bake(NEW, 900.0), "new1 good0 new1 > new1")[0].bake == Bake(NEW, 900.0)


def test_it_is_asked_to_lead_for_half_a_minute_if_its_makers_allow_that():
    assert [baked(Bake(NEW, since))[1].leader for since in (971.0, 970.0)] == ["n2", ""]
    assert baked(can=replace(ETCD, newer_may_lead=False))[1] == Gate(Rule.BAKING, WHY)
    assert baked(can=replace(ETCD, leadership_transfer=False))[1] == Gate(Rule.BAKING, WHY)
    memory, gate = baked(leader="n2")
    assert (memory.bake.term, gate.leader) == (7, "")


def test_it_ends_after_its_time_if_the_node_is_healthy_then():
    assert (
        baked(Bake(NEW, 701.0))[1] == baked(Bake(NEW, 700.0), n2=DOWN)[1] == Gate(Rule.BAKING, WHY)
    )
    memory, gate = baked(Bake(NEW, 700.0))
    assert (memory.bake, memory.baked, gate) == (Bake(NEW, 700.0, done=True), (PROVES,), None)


def test_a_node_with_other_images_bakes_next():
    memory, gate = baked(Bake(NEW, 700.0), f"{MIXED} | newer1")
    assert (memory.bake, memory.baked, gate.leader) == (
        Bake("s1/newer1/0", 1000.0),
        (PROVES,),
        "n3",
    )


@pytest.mark.parametrize(
    ("term", "observations", "keys", "again"),
    [
        (7, 0, {"leader": "n2"}, False),
        (7, 0, {}, True),
        (6, 0, {"leader": "n2"}, True),
        (None, 0, {}, False),
        (None, 1, {}, True),
        (7, 2, {"n2": DOWN}, False),
    ],
)
def test_it_begins_again_after_a_lost_leadership_or_an_unhealthy_time(
    term, observations, keys, again
):
    troubles = {NEW: Trouble(1.0, observations)}
    memory, _ = baked(Bake(NEW, 900.0, term, setbacks=1), troubles=troubles, **keys)
    expected = (1000.0, 2, {}) if again else (900.0, 1, troubles)
    assert (memory.bake.since, memory.bake.setbacks, memory.troubles) == expected
