"""Which stacks exist already. What does not exist yet is told apart from what is wrong."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from quorumshift.doctor.checks import Fact
from quorumshift.doctor.facts import Facts

NOT_YET = "not provisioned yet: run cdk deploy (docs/getting-started.md)"
AGAIN = "deploy the stack again (cdk deploy)"


@dataclass(frozen=True, slots=True)
class Stage:
    """Why the resources of a stack need not exist yet. Empty once one of them exists, because then
    all of them must.

    ``service``: for the stack of the service.
    ``deployment``: for the stack that deploys it.
    """

    service: str
    deployment: str


def stage_of(facts: Facts, *, adopted_balancer: bool = False, adopted_group: bool = False) -> Stage:
    """A stack does not exist yet if we looked for its resources and found none. An adopted load
    balancer is not one of them, nor is what deploys an adopted service."""
    functions, machines = facts.functions.values(), facts.machines.values()
    group = () if adopted_group else (facts.application, facts.group)
    deployment = _none((*group, *functions, *machines))
    own = (facts.service,) if adopted_balancer else (facts.service, facts.balancer)
    service = deployment and _none(own)
    return Stage(NOT_YET if service else "", NOT_YET if deployment else "")


def _none(facts: Iterable[Fact[Any]]) -> bool:
    """Whether nothing of this exists. Facts that are not known do not count, because a person may
    be allowed to see some resources and not others."""
    known = [fact for fact in facts if not fact.unknown]
    return bool(known) and all(fact.absent for fact in known)
