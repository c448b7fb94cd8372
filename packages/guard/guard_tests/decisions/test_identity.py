"""Tests how the guard distinguishes its cluster from a different one.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. Nodes are named n0, n1 and so on in task
order, and n0 leads. Each is a healthy, locked voter unless an override such as ``n1=DOWN`` changes
that; see ``observations``.

``Identity`` holds the cluster ID, the member IDs and the applied log position. The nodes are at
index 100 in term 7, and the position has 0 for the term except with ``BY_TERM``.
"""

from dataclasses import replace

import pytest

from guard_tests.observations import AS_LEARNER, DOWN, build_observation, reporting
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.identity import Identity
from quorumshift_guard.decisions.identity import check_identity, identity_of
from tests.domain.handover.model.worlds import ETCD

THREE, MEMBERS = "good0 | good0 | good0", ("id-n0", "id-n1", "id-n2")
KNOWN = Identity("c-1", MEMBERS, (0, 100))
DECLARED = {"cluster": {"membership": MemberListSource.DECLARED}}
BY_TERM = {"can": replace(ETCD, index_restarts_each_term=True)}


def test_a_healthy_cluster_has_an_id_its_voters_and_the_length_of_its_log():
    facts = build_observation(THREE, n0=reporting(cluster="c-1", last_index=120)).analysis
    turned = replace(facts.observation, nodes=facts.observation.nodes[::-1])
    assert identity_of(replace(facts, observation=turned)) == KNOWN
    assert identity_of(build_observation(THREE, **BY_TERM).analysis) == Identity(
        members=MEMBERS, log=(7, 100)
    )


@pytest.mark.parametrize(
    "keys",
    [
        {"n2": DOWN},
        {"cluster": {"membership": MemberListSource.UNKNOWN}},
        {"cluster": {"unsupported": ("It is odd.",)}},
        DECLARED,
    ],
)
def test_unhealthy_unsupported_or_declared_cluster_has_no_identity(keys):
    assert identity_of(build_observation(THREE, **keys).analysis) is None


def explain_unsupported(known=KNOWN, text=THREE, *, static=False, **keys):
    """Return why the observed cluster is unsupported, given the stored identity ``known``."""
    observed = build_observation(text, **keys)
    return " ".join(
        check_identity(observed.analysis, known, observed.tasks if static else ()).unsupported
    )


OTHER_MEMBERS = replace(KNOWN, members=("id-x",))


@pytest.mark.parametrize(
    ("known", "keys", "why"),
    [
        (KNOWN, {"n0": reporting(cluster="c-1")}, ""),
        (KNOWN, {"n0": reporting(cluster="c-2")}, "the cluster ID is c-2 instead of c-1"),
        (KNOWN, {}, ""),
        (replace(KNOWN, cluster=""), {"n0": reporting(cluster="c-2")}, ""),
        (OTHER_MEMBERS, {"n0": reporting(cluster="c-1")}, ""),
        (OTHER_MEMBERS, {}, "the two clusters have no members in common"),
        (OTHER_MEMBERS, {**DECLARED, "term": 0}, ""),
        (OTHER_MEMBERS, {"n0": DOWN}, ""),
        (KNOWN, {"n0": reporting(last_index=1)}, "its log is shorter"),
        (KNOWN, {"n0": reporting(last_index=0)}, ""),
        (replace(KNOWN, log=(6, 500)), BY_TERM, ""),
        (replace(KNOWN, log=(8, 1)), BY_TERM, "its log is shorter"),
        (Identity(), {}, ""),
    ],
)
def test_another_cluster_is_unsupported(known, keys, why):
    found = explain_unsupported(known, **keys)
    start = "The cluster led by n0 is not the one that the guard was protecting"
    assert found.startswith(f"{start}: {why}") == bool(why)
    assert bool(found) == bool(why)


def test_two_static_tasks_with_one_member_id_are_reported_first_as_unsupported():
    odd = {"cluster": {"unsupported": ("It is odd.",)}}
    found = explain_unsupported(
        OTHER_MEMBERS, "good0 new1 > new1 | good0", static=True, desired=1, **odd
    )
    assert found.startswith("ECS started a second task with the same member ID in s0")
    assert found.endswith("maximumPercent 100. It is odd.")


def test_a_static_member_that_never_votes_is_unsupported():
    observer = {**AS_LEARNER, **reporting(learns=True)}
    assert "Remove service s2 from cluster.services" in explain_unsupported(
        static=True, n2=observer
    )
    for other in (AS_LEARNER, AS_LEARNER | DOWN, reporting(learns=True)):
        assert explain_unsupported(static=True, n2=other) == ""
    assert explain_unsupported(n2=observer) == ""
