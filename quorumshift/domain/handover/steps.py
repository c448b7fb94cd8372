"""Defines the types that all stages of a handover share: input, goal, step, path and plan."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from itertools import pairwise
from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.serialization import stored_as

DEPARTURE_SECONDS = 30
"""How long a leader needs to leave the cluster once AWS begins to stop its task: the event arrives,
functions start, leadership moves, the vote is removed. In rehearsals it takes about 7 seconds; on
AWS functions start more slowly."""
RETURNED = "returned"
"""The hook invocation of a handover that sends no result, because the hook reads how it ended."""
LONGEST_SECONDS = 2400.0
"""A handover gives up after forty minutes. CodeDeploy waits sixty for the hook's result."""


@dataclass(frozen=True, slots=True)
class Goal:
    """The addresses of the nodes that should vote in the end. No other node should."""

    voters: frozenset[str]


class StepKind(StrEnum):
    """What one step does.

    ``ADMIT``: adds a learner; a voter, if the Raft has no learners. ``PROMOTE``: makes a learner a
    voter. ``TRANSFER``: moves leadership to a voter. ``END``: stops the leader's task, if the Raft
    cannot move leadership. ``REMOVE``: takes a member out of the cluster. ``LOCK``, ``RELEASE``:
    set and remove ECS task protection. ``DRAIN``: moves the data that only this node has, or
    sends the declared request of that name. ``DONE``: sends the one that undoes it.
    """

    ADMIT = "admit"
    PROMOTE = "promote"
    TRANSFER = "transfer"
    END = "end"
    REMOVE = "remove"
    LOCK = "lock"
    RELEASE = "release"
    DRAIN = "drain"
    DONE = "done"


OF_ECS = (StepKind.LOCK, StepKind.RELEASE, StepKind.END)
"""The steps that ECS is asked for; the others are the Raft's."""


@dataclass(frozen=True, slots=True)
class Step:
    """One operation. Doing it twice does no harm."""

    kind: StepKind
    """What it does."""
    address: str
    """The node that it concerns. A lock or a release may concern several: this is the first."""
    raft_id: str | None
    """That node's Raft id."""
    task: str | None
    """The ARN of that node's task."""
    reason: str
    """Why it is done, as a sentence."""
    tasks: tuple[str, ...] = ()
    """The ARNs of all tasks that a lock or a release concerns."""


RefusedSteps = frozenset[tuple[StepKind, str]]
"""Steps that were refused for so long that another way is wanted: what each does, and the address
of its node. For a lock or a release the address does not matter."""


@dataclass(frozen=True, slots=True)
class PathRow:
    """One row of a path: the cluster's state after a step. Nodes are addresses, sorted."""

    step: Step | None
    """The step that leads here; ``None``: this is the present."""
    voters: tuple[str, ...]
    """Who votes."""
    learners: tuple[str, ...]
    """The learners."""
    leader: str
    """Who leads."""
    locked: tuple[str, ...]
    """Whose tasks are protected."""
    unhealthy: tuple[str, ...]
    """The voters that do not count, because they are not healthy."""
    blue: int
    """How many voters are blue."""
    green: int
    """How many voters are green."""
    quorum: int
    """How many voters must agree."""
    tolerance: int
    """How many voters may fail without loss of the quorum; negative: it is lost."""
    quorum_without_green: bool = field(metadata=stored_as("greenMayVanish"))
    """Whether the other voters are a quorum without green."""
    quorum_without_blue: bool = field(metadata=stored_as("blueMayVanish"))
    """Whether the other voters are a quorum without blue."""
    point_of_no_return: bool
    """Whether the quorum needs green from this row on, and did not in the row before."""

    @property
    def mixed(self) -> bool:
        """Whether the loss of either colour would cost the quorum."""
        return not self.quorum_without_green and not self.quorum_without_blue

    def without(self, addresses: frozenset[str]) -> int:
        """The tolerance if the nodes at ``addresses`` die; negative: no quorum is left."""
        lost = addresses & (frozenset(self.voters) - frozenset(self.unhealthy))
        return self.tolerance - len(lost)


class LockCover(StrEnum):
    """What the locks protect at every moment of a path, as far as ECS grants enough of them.

    ``QUORUM``: a quorum of the voters is locked. ``EITHER``: a quorum would be left if all unlocked
    tasks of either colour stopped. ``NONE``: nothing, as the policy allows.
    """

    QUORUM = "quorum"
    EITHER = "either"
    NONE = "none"


class PlanDecision(StrEnum):
    """What a plan decides. ``BLOCKED``: neither a step nor waiting helps."""

    STEP = "step"
    WAIT = "wait"
    DONE = "done"
    BLOCKED = "blocked"


@dataclass(frozen=True, slots=True)
class Plan:
    """The next step of a handover, and the path that it belongs to."""

    decision: PlanDecision
    """What to do now."""
    step: Step | None
    """The step to do; set exactly if the decision is ``STEP``."""
    reason: str
    """Why, or what the plan waits for."""
    advice: str
    """What the operator can do; empty: nothing has to be done."""
    path: tuple[PathRow, ...]
    """The present, then each row that follows; empty while the present is not known."""
    needs_green: bool = field(metadata=stored_as("crossed"))
    """Whether the quorum needs green: blue alone is no quorum."""
    baking: bool = field(default=False, metadata=stored_as("resting"))
    """Whether it waits only because the policy requires a pause here. To go on, plan again without
    ``bake_before_majority``."""
    cover: LockCover = LockCover.QUORUM
    """What the locks protect at every moment of the path."""

    @property
    def admits_voter(self) -> bool:
        """Whether the step admits a node that votes at once."""
        step = self.step
        admits = step is not None and step.kind is StepKind.ADMIT
        return admits and any(row.step == step and step.address in row.voters for row in self.path)

    @property
    def promotes_next(self) -> bool:
        """Whether the path goes on with the promotion of the step's node."""
        steps = (row.step for row in self.path if row.step)
        return any(
            step == self.step and (then.kind, then.address) == (StepKind.PROMOTE, step.address)
            for step, then in pairwise(steps)
        )

    @property
    def sentence(self) -> str:
        """Reason and advice as one text."""
        return f"{self.reason} {self.advice}".strip()


@dataclass(frozen=True, slots=True)
class HandoverInput:
    """The input of an execution of the state machine ``handover``.

    A hook, the clean-up after a deployment, or ``Reconcile`` writes it. The handover's states and
    the watchdog read it.
    """

    deployment: str = ""
    """The CodeDeploy deployment; empty: it runs between deployments."""
    hook: str = ""
    """The lifecycle hook execution that waits for a result; empty: nobody waits."""
    goal: Colour | None = None
    """The colour that should vote; ``None``: the caller only wants an observation."""

    @classmethod
    def read(cls, state: Mapping[str, Any]) -> HandoverInput:
        """Parse an execution's input or state. Never raises: whoever answers for an
        execution that was started with a wrong input must be able to read the rest."""
        goal = state.get("goal")
        return cls(
            deployment=str(state.get("deploymentId") or ""),
            hook=str(state.get("lifecycleEventHookExecutionId") or ""),
            goal=Colour(goal) if goal in ("blue", "green") else None,
        )

    @property
    def colour(self) -> Colour:
        """The goal. Raises ``ValueError`` if there is none."""
        if self.goal is None:
            raise ValueError("the handover input has no goal; specify green or blue")
        return self.goal

    def text(self) -> str:
        """Return the input as JSON, without the empty keys."""
        reported = {
            "deploymentId": self.deployment,
            "lifecycleEventHookExecutionId": self.hook,
            "goal": self.goal.value if self.goal else "",
        }
        return json.dumps({key: value for key, value in reported.items() if value})


def awaits_answer(asked: HandoverInput) -> bool:
    """Whether this handover passes or fails a deployment. One that brings the votes to blue
    before ECS goes on has nothing to refuse: if it fails, the hook starts another."""
    return bool(asked.hook) and (asked.hook, asked.goal) != (RETURNED, Colour.BLUE)
