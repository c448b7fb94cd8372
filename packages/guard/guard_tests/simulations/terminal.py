"""Runs the real commands and Lambda functions against a simulated cluster, in virtual time.

``terminal("static,outside", folder, "bad:voter@0+60")`` takes two notations, which are defined
in ``guard_tests/crash``:

- The *setup* is a shape and its options, separated by commas. ``static`` is one service per node
  with static membership, and ``double`` is one service at 100/200; ``scheduler.py`` has all
  the shapes. ``outside`` means that an external tool deploys; ``world.py`` has all the
  options.
- Each *fault* is ``KIND@AT[+SECONDS][#WHICH]`` (see ``tests/crash/faults.py``). In the example,
  each new node crashes 60 seconds after it becomes a voter. ``world.py``, ``everyday.py`` and
  ``incidents.py`` list the kinds.

The cluster starts with three nodes on revision 11, at 10.0.0.x. New revisions start at 12, and new
tasks are at 10.1.0.x. The periodic reconciler first runs after 600 seconds.
"""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import tomli_w

from guard_tests.cli.guarded_account import build_guard_template
from guard_tests.crash.everyday import SETUPS
from guard_tests.crash.world import FIRST, KINDS, RollingWorld
from quorumshift.cli.service import Service
from quorumshift.config import load
from quorumshift.domain.releases import VERSION
from tests.cli.simulated.terminal import Terminal, patch_cli
from tests.crash.aws import ALARM
from tests.crash.faults import read

_CONFIGURATION = """
format = 3
[service]
name = "sample"
desired_count = {size}
[raft]
port = 2379
{server}
[deployment]
engine = "rolling"
{deployment}
[alarms]
own = ["{alarm}"]
"""
_PER_NODE = """
[names]
family = "sample"
[cluster]
services = {services}
membership = "{membership}"
[adopt]
service = true
cluster = true
vpc = "vpc-0123456789abcdef0"
private_subnets = ["subnet-0123456789abcdef0", "subnet-0123456789abcdef1"]
tasks_security_group = "sg-0123456789abcdef0"
"""


def build_configuration(world: RollingWorld, deployment: str = "") -> str:
    """Return the simulated guard's ``quorumshift.toml``, with extra keys for ``[deployment]``."""
    if (others := world.settings.roll_back_others) is not None:
        deployment += f"\nroll_back_others = {json.dumps(others)}"
    if world.settings.observe_only:
        deployment += "\nobserve_only = true"
    server = f'dialect = "{world.settings.dialect}"\n'
    if world.server:
        server += tomli_w.dumps({"raft": {"declared": asdict(world.settings.raft_options)}})
    text = _CONFIGURATION.format(alarm=ALARM, deployment=deployment, server=server, size=world.size)
    if (services := list(world.settings.services)) or world.settings.pooled:
        membership = world.settings.membership
        text += _PER_NODE.format(services=json.dumps(services), membership=membership)
    return text


class GuardTerminal(Terminal):
    """A terminal for a guarded cluster."""

    def __init__(self, world: RollingWorld, folder: Path, deployment: str) -> None:
        super().__init__(world, folder, build_configuration(world, deployment))

    def install_stack(self, environment: str = "prod", version: str = VERSION) -> None:
        """Give the guard a CloudFormation stack, which stores the file's configuration under this
        environment name, and outputs this version."""
        stored = load(self._configuration, {"environment.name": environment})
        account: Any = Service.account  # the stand-in from `keyboard`
        template = {"TemplateBody": build_guard_template(stored, version=version)}
        stacks = SimpleNamespace(get_template=lambda **_: template)
        other_client = account.client
        account.client = lambda name, *_: stacks if name == "cloudformation" else other_client(name)

    def somebody_deploys(self) -> None:
        """Update every service as an external tool would, and wait for the guard's execution to
        start."""
        self.world.update_all(self.world.register(FIRST))
        self.until(lambda: self.world.first.status == "RUNNING")

    def revisions(self) -> list[str]:
        """Return the revision number of each task that isn't stopping."""
        return [task.set.revision.rpartition(":")[2] for task in self.world.service.staying]


def keyboard(world: RollingWorld) -> contextlib.AbstractContextManager[None]:
    """Patch the CLI, including the guard's commands, to use this simulation."""
    return patch_cli(world, "quorumshift_guard.cli.replace", "quorumshift_guard.cli.resume")


@contextlib.contextmanager
def terminal(
    shape: str, folder: Path, faults: str = "", deployment: str = ""
) -> Iterator[GuardTerminal]:
    """Yield a ``Terminal`` for an idle cluster, and check afterwards that no invariant was broken.

    ``faults`` are injected immediately. ``deployment`` is extra TOML for the ``[deployment]``
    table.
    """
    setup = tuple(fault for fault in read(faults, KINDS) if fault.kind in SETUPS)
    world = RollingWorld(schedule=setup, engine=f"rolling:{shape}", strict=True)
    with world.patched(), keyboard(world), contextlib.closing(world.hub):
        world.hub.after(600, world._keep)
        for fault in read(faults, KINDS):
            world.deeds.do(fault)
        yield GuardTerminal(world, folder, deployment)
        assert world.watcher.wrong == {}, world.watcher.wrong
