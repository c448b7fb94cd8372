"""Provides a sample deployment preview, and rehearsal results with and without a lost quorum."""

from dataclasses import replace

from quorumshift.domain.deployment.progress import (
    build_linear_steps,
)
from quorumshift.domain.request.preview import Change, Preview
from quorumshift_rehearsal.result import (
    Duration,
    Leader,
    Outcome,
    Quorum,
    Requests,
    Result,
    Writes,
)

PREVIEW = Preview(
    before="arn:aws:ecs:r:1:task-definition/app:3",
    after=None,
    image="app@sha256:2",
    changes=(Change("app.image", "app@sha256:1", "app@sha256:2"),),
    config="CodeDeployDefault.ECSLinear10PercentEvery1Minutes",
    steps=build_linear_steps(10, 1),
    termination_minutes=5,
    handover="green votes, in 14 steps; tolerance never below 1; leadership moves once",
)


GOOD = Result(
    outcome=Outcome.DEPLOYED,
    cause="",
    version_served="2",
    fault=None,
    nodes=3,
    requests=Requests(7488, 0, 3.5, 13.5),
    writes=Writes(3744, 0, 38.8, failed=0, unreadable=0),
    quorum=Quorum(0.0, lost_at_end=False),
    leader=Leader(1, 0.03, 0.03),
    hooks=(),
    states=("Receive",),
    api_calls=402,
    duration=Duration(44.9),
    logs="/tmp/quorumshift-rehearsal-b",
)
BAD = replace(
    GOOD,
    requests=Requests(5844, 2344, 8.1, 10899.8),
    writes=Writes(1752, 0, 10980.2, failed=1172, unreadable=1752),
    quorum=Quorum(24.38, lost_at_end=True),
    leader=Leader(0, 24.4, 24.41),
    states=(),
    api_calls=0,
    logs="/tmp/quorumshift-rehearsal-a",
)
