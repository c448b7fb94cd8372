"""TODO"""

import contextlib
import os
import re
from dataclasses import replace

import tasks.wiring
from quorumshift.domain.observe_only_text import NOT_GUARDED
from tests.crash.faults import read
from tests.crash.rolling.world import KINDS
from tests.engines.rolling.terminal import terminal


@contextlib.contextmanager
def observed(folder, faults=""):
    with terminal("static,observes", folder) as at:
        at.wait(30)
        for fault in read(faults, KINDS):
            at.world.deeds.do(fault)
        yield at
        assert "denied" not in at.world.watcher.wrong
        at.world.watcher.wrong.clear()  # those judges expect a guard


def titles(at):
    assert all(NOT_GUARDED in text for _, _, text in at.world.aws.messages)
    return [re.fullmatch(r"\w+: (.*) \[not guarded]", sent[1])[1] for sent in at.world.aws.messages]


def mend(at):
    for task in at.world.service.tasks:
        at.world.cluster.at(task.address).up = True
    at.world.service.touch()


def switch(at, *, observes):
    """Change the functions' variables and roles, as an update of the stack does."""
    at.world.settings = replace(at.world.settings, observe_only=observes)
    os.environ.update(at.world.settings.environment())
    tasks.wiring.wiring.cache_clear()
