"""What a deployment would do, as far as that is known before it starts."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.request.revision_changes import Change
from quorumshift.domain.rollout.traffic_steps import TrafficStep


@dataclass(frozen=True, slots=True)
class Preview:
    """What would happen.

    ``before``: ARN of the revision that serves.
    ``after``: ARN of the revision to deploy; ``None``: it is not registered yet.
    ``image``: the image to deploy; ``None``: it is not built yet.
    ``changes``: the differences between the revisions; ``None``: not known yet.
    ``config``: the name of CodeDeploy's configuration.
    ``steps``: how the traffic moves.
    ``termination_minutes``: how long blue stays after that.
    ``handover``: how the votes move, in a sentence.
    ``irreversible``: the revision that serves cannot read what the new one stores.
    ``bake_minutes``: with ECS, how much longer blue stays, unless there is no way back.
    ``approve``: where it waits for a person.
    ``replaces``: the deployment under way that is stopped first; empty: none.
    ``refusals``: why the deployment would be refused now.
    ``notes``: what else to know.
    ``warnings``: where it may differ from what was meant.
    ``account``: the id of the AWS account.
    ``region``: the AWS region.
    ``asked``: what to deploy, as it was typed.
    ``as_served``: the image is the digest that the revision served, wherever its tag points now.
    """

    before: str
    after: str | None
    image: str | None
    changes: tuple[Change, ...] | None
    config: str
    steps: tuple[TrafficStep, ...]
    termination_minutes: int
    handover: str
    irreversible: bool = False
    bake_minutes: int = 0
    approve: tuple[str, ...] = ()
    replaces: str = ""
    refusals: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    account: str = ""
    region: str = ""
    asked: str = ""
    as_served: bool = False
