"""Provides a simulated guard in observe-only mode."""

import contextlib
import os
import re
from dataclasses import replace

import tasks.wiring
from guard_tests.crash.world import KINDS
from guard_tests.simulations.terminal import terminal
from quorumshift.domain.observe_only_text import NOT_GUARDED
from tests.crash.faults import read


@contextlib.contextmanager
def open_observe_only_terminal(folder, faults=""):
    """Yield a ``Terminal`` for a static cluster. Afterwards, check that the guard made no call that
    its roles deny."""
    with terminal("static,observes", folder) as cli:
        cli.wait(30)
        for fault in read(faults, KINDS):
            cli.world.deeds.do(fault)
        yield cli
        assert "denied" not in cli.world.watcher.wrong
        cli.world.watcher.wrong.clear()  # the other invariants assume an active guard


def list_observer_subjects(cli):
    """Return each notification's bare subject, and check that it has the "not guarded" warning."""
    assert all(NOT_GUARDED in text for _, _, text in cli.world.aws.messages)
    return [
        re.fullmatch(r"\w+: (.*) \[not guarded]", sent[1])[1] for sent in cli.world.aws.messages
    ]


def recover_all_nodes(cli):
    for task in cli.world.service.tasks:
        cli.world.cluster.at(task.address).up = True
    cli.world.service.touch()


def switch_guard_mode(cli, *, observes):
    """Change the Lambda functions' environment and roles, as a stack update does."""
    cli.world.settings = replace(cli.world.settings, observe_only=observes)
    os.environ.update(cli.world.settings.environment())
    tasks.wiring.wiring.cache_clear()
