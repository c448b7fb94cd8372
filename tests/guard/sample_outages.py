"""Provides node overrides (see ``observations``) for outages of a three-node cluster."""

from quorumshift.domain.cluster.observation import MemberListSource
from tests.guard.observations import DOWN, says

DECLARED = {"cluster": {"membership": MemberListSource.DECLARED}}
TWO = {"n1": DOWN, "n2": DOWN}
ALONE = says(leader=None)
SAID = {"n0": ALONE, **TWO}
"""Two nodes don't respond, and the third confirms the outage by reporting no leader."""
STALLED = dict.fromkeys(("n0", "n1", "n2"), ALONE)
