"""Decides which new nodes must prove their version, and follows the bake of the first one.

One bake proves its images for all services. But each service resolves a tag by itself, so a later
node may have pulled other images. Then that one bakes too.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Node
from quorumshift.domain.rules import Gate, Rule
from quorumshift.guard.decisions.memory import Bake, Memory, Observation, Trouble
from quorumshift.guard.decisions.nodes import may_lead_first
from quorumshift.guard.decisions.record import Record
from quorumshift.guard.decisions.verdict import new_nodes

_TRANSFER_SECONDS = 30.0
"""How long the bake tries to make its node the leader. Some servers cannot choose the next one."""


def unproven(seen: Observation, record: Record, memory: Memory) -> list[Node]:
    """Return the new nodes whose version must still bake."""
    claims = _claims(seen, record)
    done = memory.bake and memory.bake.done and claims.get(memory.bake.task)
    proven = {*memory.baked, done, None}
    return [n for n in new_nodes(seen, record, memory) if claims.get(str(n.task)) not in proven]


def _claims(seen: Observation, record: Record) -> dict[str, str]:
    """Task → what its bake would prove. One that needs none is left out. While some service gets
    another version, a node in the old one proves nothing."""
    targets = [one for one in seen.services if one.name in record.targets]
    only_again = record.bakes and not any(record.good(s.name).differs(s.version) for s in targets)
    claims = {}
    for service in targets:
        for task in service.current:
            version, good = task.version, record.good(service.name)
            if only_again and not good.differs(version):
                claims[task.arn] = f"again {version.key_of_images}"
            elif not record.is_proven(service.name, version):
                claims[task.arn] = version.key_of_images
    return claims


def baked(
    seen: Observation, record: Record, memory: Memory, new: Sequence[Node], seconds: int
) -> tuple[Memory, Gate | None]:
    """Return the memory after this observation, and the gate while a node bakes. ``new``: from
    :func:`unproven`. If AWS stops the node that bakes, the next new voter begins anew."""
    bake, facts = memory.bake, seen.facts
    healthy = [node for node in new if node in facts.health.healthy]
    runs = next((node for node in new if bake and node.task == bake.task), None)
    if not (node := runs or next(iter(healthy), None)):
        return memory, None
    if bake and runs:
        memory, bake = _after_setback(seen, memory, bake, node)
    else:
        bake = Bake(str(node.task), seen.at)
    term = facts.health.term if node is facts.health.leader else bake.term
    done = node in healthy and seen.at - bake.since >= seconds
    memory = replace(memory, bake=replace(bake, term=term, done=done))
    if done:
        memory = replace(memory, baked=(*memory.baked, _claims(seen, record)[bake.task]))
        return baked(seen, record, memory, unproven(seen, record, memory), seconds)
    moves = may_lead_first(facts) and term is None and seen.at - bake.since < _TRANSFER_SECONDS
    why = f"{node.address} must {facts.observation.verb} for {seconds} s to prove its version."
    return memory, Gate(Rule.BAKING, why, node.address if moves else "")


def _after_setback(
    seen: Observation, memory: Memory, bake: Bake, node: Node
) -> tuple[Memory, Bake]:
    """The bake begins again if its node has lost the leadership, or was unhealthy."""
    health, troubles = seen.facts.health, dict(memory.troubles)
    deposed = bake.term is not None and (health.leader, health.term) != (node, bake.term)
    trouble = troubles.pop(bake.task, Trouble())
    if node not in health.healthy or not (deposed or trouble.observations):
        return memory, bake
    again = Bake(bake.task, seen.at, setbacks=bake.setbacks + 1)
    return replace(memory, troubles=troubles), again
