"""What each kind of service's Raft can do, told without loading what speaks to it."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import TypeVar

from quorumshift.config.keys import LEARNERS, TRANSFER
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.servers.snaketron.dialect import DIALECT as SNAKETRON
from quorumshift.servers.snaketron.dialect import ENVIRONMENT

T = TypeVar("T")

ETCD = Capabilities(
    name="etcd",
    learners_at_a_time=1,
    leadership_transfer=True,
    removal=True,
    joins_need_every_voter=True,
)

HTTP = Capabilities(
    name="http",
    learners_at_a_time=1,
    leadership_transfer=True,
    removal=True,
    joins_need_every_voter=True,  # not known of a service; the path that does without fits all
)

_CAN: Mapping[str, Capabilities] = {"etcd": ETCD, "http": HTTP, "snaketron": SNAKETRON}
_NEEDS: Mapping[str, Mapping[str, str]] = {"snaketron": ENVIRONMENT}


def dialect(name: str, without: Collection[str] = ()) -> Capabilities:
    """What the adapter of that name can do with a Raft that lacks these (``raft.without``). Raises
    ``InvalidConfiguration``."""
    can = named(name, _CAN)
    if LEARNERS in without:
        can = replace(can, learners_at_a_time=0)
    return replace(can, leadership_transfer=False) if TRANSFER in without else can


def environment(name: str, waits_with: str) -> Mapping[str, str]:
    """Variables, with their values, that the dialect's nodes need to leave the votes to us.
    ``waits_with``: one more, as ``raft.waits_with`` has it."""
    variable, _, value = waits_with.partition("=")
    return {**({variable: value} if variable else {}), **_NEEDS.get(name, {})}


def named(name: str, known: Mapping[str, T]) -> T:
    """What belongs to the dialect of that name. Raises ``InvalidConfiguration``."""
    if name not in known:
        raise InvalidConfiguration(
            f"Raft dialect {name!r} is not known; allowed: {', '.join(sorted(known))}. "
            "Correct it in quorumshift.toml and deploy the stack"
        )
    return known[name]
