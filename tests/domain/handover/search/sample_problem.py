"""Provides the search problem from the worked example in ``Layout``'s docstring: one blue leader
hands over to two green nodes."""

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.handover.search.problem import (
    NodeGroup,
    Problem,
)
from quorumshift.domain.handover.steps import LockCover

BLUE = NodeGroup(
    goal=False,
    colour=Colour.BLUE,
    healthy=True,
    learner=False,
    leads=True,
    fully_capable=True,
    refused=(),
    externally_protected=False,
    size=1,
)
GREEN = NodeGroup(
    goal=True,
    colour=Colour.GREEN,
    healthy=True,
    learner=False,
    leads=False,
    fully_capable=True,
    refused=(),
    externally_protected=False,
    size=2,
)
PROBLEM = Problem(
    groups=(BLUE, GREEN),
    lock_budget=3,
    tolerance=0,
    minimum_voters=1,
    learners=1,
    unwanted_learners=0,
    transfer=True,
    removal=True,
    joins_need_every_voter=False,
    cover=LockCover.QUORUM,
)
