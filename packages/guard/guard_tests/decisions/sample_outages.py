"""Provides node overrides (see ``observations``) for outages of a three-node cluster."""

from guard_tests.observations import DOWN, reporting
from quorumshift.domain.cluster.observation import MemberListSource

DECLARED = {"cluster": {"membership": MemberListSource.DECLARED}}
TWO_DOWN = {"n1": DOWN, "n2": DOWN}
SEES_NO_LEADER = reporting(leader=None)
TWO_DOWN_NO_LEADER = {"n0": SEES_NO_LEADER, **TWO_DOWN}
"""Two nodes don't respond, and the third confirms the outage by reporting no leader."""
ALL_LEADERLESS = dict.fromkeys(("n0", "n1", "n2"), SEES_NO_LEADER)
