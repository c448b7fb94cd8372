"""Lets one recovery run at a time, because two could each start a cluster, on different tasks.

The lock is an item in DynamoDB. It expires when Lambda would end the invocation that took it, so it
needs no renewal, and a DynamoDB outage can't take it from a recovery that is still running.
"""

import json
import math
from dataclasses import dataclass

from quorumshift.domain.errors import Transient
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.logs import logger
from quorumshift.ports.system import Clock, Item, Table

_KEY = "recovery-lock"


@dataclass(frozen=True, slots=True)
class _Holder:
    """``attempt`` is ``REQUEST/INVOCATION``, and ``expires`` is its deadline in epoch seconds."""

    attempt: str = ""
    expires: float = 0.0


@dataclass(frozen=True, slots=True)
class RecoveryLock:
    """The lock of one service."""

    table: Table
    clock: Clock

    def why_held(self) -> str:
        """Return what to do if a recovery is running, or an empty string. Raises ``Transient``."""
        return self._explain(_parse(self.table.get(_KEY)))

    def acquire(self, attempt: str, seconds: float) -> str:
        """Take the lock for ``seconds``, or return why that's impossible. Raises ``Transient``."""
        mine = json.dumps(to_json(_Holder(attempt, self.clock.now() + seconds)))
        # A rejected write is read back, because the SDK may have repeated one that had succeeded.
        while (item := self.table.get(_KEY)).text != mine:
            if reason := self._explain(_parse(item)):
                return reason
            if self.table.put(_KEY, mine, over=item.serial):
                break
        return ""

    def release(self, attempt: str) -> None:
        """Release the lock if this attempt holds it, or given only a request, any of its
        invocations. A failure mustn't hide a recovery's result."""
        try:
            item = self.table.get(_KEY)
            if f"{_parse(item).attempt}/".startswith(f"{attempt}/"):
                self.table.put(_KEY, "", over=item.serial)
        except Transient as error:
            logger.warning("could not release the recovery lock, so it will expire: %s", error)

    def _explain(self, holder: _Holder) -> str:
        seconds = holder.expires - self.clock.now()
        if seconds <= 0:
            return ""
        return (
            "Another `quorumshift recover` or `uninstall` is changing the cluster, and will end "
            f"within {math.ceil(seconds / 60)} min. Do not stop any tasks. Check its progress with "
            "`quorumshift status`, then try again."
        )


def _parse(item: Item) -> _Holder:
    return from_json(_Holder, json.loads(item.text)) if item.text else _Holder()
