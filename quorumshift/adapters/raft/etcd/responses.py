"""What etcd's response to a change means: done, no, not yet, or ask another node.

The texts are from etcd's ``api/v3rpc/rpctypes/error.go``. They are needed because its status codes
alone do not tell *no* from *not yet*.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from quorumshift.adapters.raft.calls import LOOK_AGAIN, READ_THE_LOG
from quorumshift.adapters.raft.etcd.view import read_members
from quorumshift.adapters.raft.json_http import JsonResponse
from quorumshift.domain.errors import ChangeRefused, Transient

_LEARNER = "not supported for learner"
_BUSY = 429
_FAILED = 500
"""From this HTTP status on, etcd may have begun the change before it failed: that is no *no*."""

_NOT_YET = {
    "unhealthy cluster": "etcd changes members only when the voters have been connected for 5 s. "
    f"{LOOK_AGAIN}; if it stays so, find the voter that cannot be reached",
    "in sync with leader": "The learner has not started, or is still catching up. "
    f"{LOOK_AGAIN}; if it stays so, read that node's log",
    "not enough started members": "A voter never started, or has not told its name yet. "
    f"{LOOK_AGAIN}; if it stays so, start or remove the member without a name",
    "not leader": f"Another node leads now. {LOOK_AGAIN}",
}
_NO = {
    "too many learner": "Promote or remove the present learner first. If it is a read replica, "
    "every member needs a higher --max-learners (docs/etcd.md)",
    "member not found": "The member list has changed. Look again, then plan anew",
    "already exist": "Another member is listed at that address, and is not the node there. Remove "
    "it first",
    "bad leader transferee": "Only a voter can lead. Promote it first",
}


def is_done(what: str, already: Sequence[str], address: str, response: JsonResponse) -> bool:
    """Whether the change is made. ``False``: this node could not tell, ask another one.

    ``what``: the change, as a verb. ``already``: error texts that mean that it was made before.
    Raises ``ChangeRefused`` for a definite *no* and ``Transient`` for a definite *not yet*.
    """
    if response.ok:
        return _lists_members(response)
    message = response.message
    if not message.startswith("etcdserver: ") or _LEARNER in message:
        return False
    seen = f"Cannot {what}: {address} answered {response}"
    if (advice := _advice(_NOT_YET, message)) is not None:
        raise Transient(f"{seen}. {advice}")
    if any(text in message for text in already):
        return True
    if (advice := _advice(_NO, message)) is not None:
        raise ChangeRefused(f"{seen}. {advice}")
    if response.status < _FAILED and response.status != _BUSY:
        raise ChangeRefused(f"{seen}. {READ_THE_LOG}")
    return False


def _lists_members(response: JsonResponse) -> bool:
    """A change of members is answered with the new list. A transfer of leadership is not, so the
    caller has to look."""
    try:
        return bool(read_members(response.body))
    except ValueError:
        return False


def _advice(known: Mapping[str, str], message: str) -> str | None:
    return next((advice for text, advice in known.items() if text in message), None)
