"""A simulated operator who, a minute after an alert, runs the command that ``status`` suggests."""

import json
import re
from typing import TYPE_CHECKING, Any

from guard_tests.crash.everyday import ASLEEP
from quorumshift.report.model.status import Advice

if TYPE_CHECKING:
    from guard_tests.crash.attended import AttendedWorld
    from guard_tests.simulations.terminal import GuardTerminal

REACTS_SECONDS = 60.0
_RECHECK_SECONDS = 300.0
"""The pause before the next ``status``, if the cluster is unhealthy and there was nothing to do."""
_RACE_SECONDS = 5.0
"""A deployment that starts this soon before a command may have replaced the node in that
command."""
GOOD_NEWS = ("started", "deployed", "takes long")
_DEPLOY_AGAIN = (
    "(DeploymentActive)",
    "failed (Transient)",
    "failed (ClusterUnsettled)",
    "failed (SnapshotFailed)",
)
"""The subject suffixes of the notifications that advise deploying again."""
_OPTIONS = {
    "unlock": "--yes",
    "resume": "--yes --no-wait",
    "replace": "--yes --no-wait",
    "rollback": "--yes --no-wait",
    "stop": "--no-wait",
}
"""The commands that change something, and the options that stop them from prompting or waiting."""


class Operator:
    """Follows the guard's advice, and reports a violation if the advice is inconsistent or fails.

    ``typed``: the commands run so far, other than ``status``.
    ``last``: the most recent advice from ``status``.
    """

    def __init__(self, world: AttendedWorld, terminal: GuardTerminal) -> None:
        self._world, self._terminal = world, terminal
        self.typed: list[str] = []
        self.last = "no message came"
        self._next_look = self._told_at = 0.0
        self._deployments = 0
        self._is_typing = self._was_refused = False
        self._told: tuple[object, str | None] = (None, None)
        publish = world.aws.operations["sns"]["publish"]

        def publish_and_page(**request: Any) -> Any:
            is_good = request["Subject"].partition(": ")[2].startswith(GOOD_NEWS)
            if not (is_good or ASLEEP in world.setup):
                self._told = self._state(), _extract_advised_command(request["Message"])
                self._told_at = world.hub.now
                self._was_refused |= request["Subject"].endswith(_DEPLOY_AGAIN)
                self._look_after(REACTS_SECONDS)
            return publish(**request)

        world.aws.operations["sns"]["publish"] = publish_and_page

    @property
    def is_busy(self) -> bool:
        return self._is_typing or bool(self._next_look)

    def _state(self) -> object:
        world = self._world
        return world.service.version, world.aws.tables.items["state"], len(self.typed)

    def _look_after(self, seconds: float) -> None:
        hub = self._world.hub
        if not self._next_look or hub.now + seconds < self._next_look:
            at = self._next_look = hub.now + seconds
            hub.after(
                seconds,
                lambda: self._next_look == at and hub.spawn(self._look, _raise_process_error),
            )

    def _look(self) -> None:
        self._next_look = 0.0
        if self._is_typing:
            self._look_after(REACTS_SECONDS)
            return
        self._is_typing = acted = True
        try:
            acted = self._act()
        finally:  # a fault may kill the command too
            self._is_typing = False
            if acted or not self._world.is_whole():
                self._look_after(REACTS_SECONDS if acted else _RECHECK_SECONDS)

    def _act(self) -> bool:
        """Run ``status`` and follow its advice. Return whether to check again soon."""
        world = self._world
        self._deployments = len(world.service.made)
        state, advised = self._told  # a message that arrives during status may be more recent
        if (output := self._type("status --output json")) is None:
            return True
        status = json.loads(output)
        self.last, command = status["next"], status["nextCommand"]
        is_same = state == self._state() and not (world.is_flaky or self._was_out(self._told_at))
        may_end_hold = status["hold"] and status["execution"]  # somebody's request is under way
        if _is_mutating_command(advised) and is_same and not may_end_hold and command != advised:
            world.watcher.say("views", f"the message says `{advised}`, and status: {self.last}")
        if _is_mutating_command(command):
            line = command.removeprefix("quorumshift ")
            self.typed.append(line)
            world.watcher.note_command(line)
            self._type(f"{line} {_OPTIONS[line.split()[0]]}")
            return True
        is_needed = status["hold"] or not world.is_whole()  # the nodes' logs would show this
        again = self._was_refused and not status["execution"]  # "wait, then deploy again"
        if again or (is_needed and re.search("deploy a (fix|good version)", self.last)):
            self._was_refused = False
            self.typed.append("a fix")
            world.update_all(world.register(f"fix {len(self.typed)}"))
            return True
        return self._was_refused

    def _was_out(self, since: float) -> bool:
        """Whether an AWS API, or the network path to the nodes, has been down since this time."""
        world = self._world
        first, last = since - world.began, world.hub.now - world.began
        return any(
            fault.api and fault.at <= last and first <= fault.at + fault.seconds
            for fault in world.schedule
        )

    def _type(self, line: str) -> str | None:
        """Run a command, and return its output, or ``None`` if it fails.

        A failure is a violation, unless AWS had a fault or another deployment has started since
        ``status`` ran.
        """
        world = self._world
        began, first_call = world.hub.now, len(world.calls.made)
        code, out, err = self._terminal.typed(line)
        had_fault = any(call.fault for call in world.calls.made[first_call:]) or self._was_out(
            began
        )
        is_busy = bool(re.search(r"(?<!election )is (still )?in progress", err))
        overtaken = is_busy and len(world.service.made) > self._deployments
        is_unknown = bool(re.search(r"unknown node |node \S+ not found", err))
        overtaken |= is_unknown and began - world.service.turned_at < _RACE_SECONDS
        if code and not (had_fault or overtaken):
            world.watcher.say("refused", f"`{line}` has ended with {code}: {err[-400:]}")
        return None if code else out


def _extract_advised_command(message: str) -> str | None:
    """Return the command that a notification suggests, in the form that ``status`` prints."""
    advice = re.search(r"Next: (.*?)\.(\s|$)", " ".join(message.split()))
    command = advice and "deploy a fix" not in advice[1] and Advice.of(advice[1]).command
    if not command:
        return None
    assert " --guard " in command, command
    return command.partition(" --guard ")[0]


def _is_mutating_command(command: str | None) -> bool:
    return bool(command) and command.split()[1] in _OPTIONS


def _raise_process_error(process: Any) -> None:
    if process.error:
        raise process.error
