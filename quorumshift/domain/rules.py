"""Names the reasons for replacing a node, the rules that delay that, and a deployment's phases.

A node that needs replacing is *due*. The values are stored and printed, and docs/guard/rules.md
explains each under the same name.
"""

from dataclasses import dataclass
from enum import StrEnum

RISK_OF_SKIPPING_BAKE = "a version that takes a few minutes to fail could reach every node first"


class ReplacementReason(StrEnum):
    """Why a node should be replaced."""

    UNHEALTHY = "unhealthy"
    """It is not healthy, and another task can take its place."""
    OUTDATED = "outdated"
    """Its service's primary deployment did not start it."""
    ASKED_FOR = "asked-for"
    """The operator replaces it."""
    SURPLUS = "surplus"
    """The service has more tasks than votes, and this one is the least wanted."""
    RETIRING = "retiring"
    """AWS has announced that it retires its task."""
    DRAINING = "draining"
    """Its instance is drained."""
    WRONG_ZONE = "wrong-zone"
    """Its zone has too many voters, and the locks keep ECS from rebalancing them."""


class Rule(StrEnum):
    """Why a due node must wait. The guard's ``decisions/rules.py`` has a row for each."""

    TWINS = "twins"
    CLUSTER_UNKNOWN = "cluster-unknown"
    SERVICE_MISSING = "service-missing"
    BAD_VERSION = "bad-version"
    HELD = "held"
    NOT_FOLLOWED = "not-followed"
    UNLOCKED = "unlocked"
    PAUSED = "paused"
    STABILISING = "stabilising"
    CHECKS = "checks"
    BAKING = "baking"
    SNAPSHOT = "snapshot"
    APPROVAL = "approval"
    FREEZE = "freeze"
    PROTECTED_BY_OTHERS = "protected-by-others"
    ONE_AT_A_TIME = "one-at-a-time"
    LOCKS_MISSING = "locks-missing"
    QUORUM_NEEDS_IT = "quorum-needs-it"
    COPY_ALARM = "copy-alarm"
    NO_ROOM = "no-room"
    SUCCESSOR_NOT_READY = "successor-not-ready"
    COPIES_UNKNOWN = "copies-unknown"
    COPIES_DIFFER = "copies-differ"
    STEP_REFUSED = "step-refused"
    DISABLED = "disabled"
    BACKOFF = "backoff"


@dataclass(frozen=True, slots=True)
class Gate:
    """A rule that delays the replacement of every node except the ``exempt`` tasks.

    ``why``: an explanation for the operator.
    ``leader``: the address of a voter that should lead in the meantime.
    """

    rule: Rule
    why: str
    leader: str = ""
    exempt: frozenset[str] = frozenset()


@dataclass(frozen=True, slots=True)
class DueNode:
    """A node that needs to be replaced."""

    address: str
    """Its address."""
    due: ReplacementReason
    """Why the node should be replaced."""
    rule: Rule | None
    """The rule that delays the replacement, or ``None`` if it's in progress."""


class Phase(StrEnum):
    """What a rolling deployment is doing, or how it has ended."""

    PREPARING = "preparing"
    REPLACING = "replacing"
    BAKING = "baking"
    WAITING_FOR_APPROVAL = "waitingForApproval"
    FROZEN = "frozen"
    ROLLING_BACK = "rollingBack"
    HELD = "held"
    SUPERSEDED = "superseded"
    DEPLOYED = "deployed"
    ROLLED_BACK = "rolledBack"
    ENDED = "ended"
    """Its execution was refused, skipped or stopped, or has failed."""
