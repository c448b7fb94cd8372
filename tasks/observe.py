"""State ``Observe`` of the handover: observes the nodes, votes and locks."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from quorumshift.domain.cluster.state import COMPARE
from quorumshift.domain.data import to_json
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.recovery.gaps import needs_hooks
from quorumshift.domain.releases import VERSION, StackRelease
from quorumshift.names import VARIABLES
from quorumshift.usecases.handover import inherit_override
from tasks.wiring import answers_ping, evidence, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.observation``: ``{"cluster", "stopped", "busy"}``. ``quorumshift plan`` calls it
    without ``deploymentId``, and so does a handover between deployments. Then blue is what
    serves."""
    if event.get(VARIABLES):  # none of them is a secret
        return {VARIABLES: wiring().settings.environment()}
    w, asked = wiring(), HandoverInput.read(event)
    look = w.handover.observe(asked.deployment or None)
    if asked.deployment and w.engine.hooks:
        look = inherit_override(look, asked.deployment, evidence())
    if asked.goal is None:  # a command calls, perhaps of another release
        from quorumshift.domain.request.request import KEYS

        look = replace(look, release=StackRelease(VERSION, KEYS))
    if asked.deployment and asked.goal is None and w.engine.hooks:  # status, doctor
        deployment = w.deployments.brief(asked.deployment)
        if needs_hooks(deployment, look.cluster) and not evidence().read(deployment.id):
            look = replace(look, unguarded=deployment.id)
    # For `verify`. To compare ZooKeeper's copies takes transactions, which no observer may send.
    if event.get(COMPARE) and not w.settings.observe_only:
        look = replace(look, copies=w.observer.compare(look.cluster))
    return dict(to_json(look))
