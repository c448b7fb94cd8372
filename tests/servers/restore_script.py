"""Turns the manual restore steps that ``recover`` prints into a shell script."""

import time
from importlib import import_module

from quorumshift import registry
from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.servers.restore import RestoreTarget


def build_restore_script(server, **containers):
    """Join the commands of the server's restore steps. ``containers`` holds each node's ECS
    container definition, and the timestamp in paths is "now"."""
    target = RestoreTarget(containers, ManualStep("stop"), ManualStep("start"), "now", time.time())
    target = target._replace(print_secret="cat secret.json")
    steps = import_module(f"{registry.SERVERS[server]}.restore").steps(target)
    return "\n".join(line for step in steps for line in step.commands)
