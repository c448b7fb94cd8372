"""One line of a guard's action log."""

from dataclasses import dataclass

STREAM = "actions"


@dataclass(frozen=True, slots=True)
class LoggedAction:
    """Something that the guard has done, or that an operator has overruled.

    ``at``: when, in epoch seconds.
    ``action``: the type of action, such as ``lock``, ``remove``, ``message`` or ``pause``.
    ``node``: the node, service or deployment that it is about, or empty.
    ``why``: its reason.
    ``by``: who asked: an operator or a request's initiator, or else ``event``, ``schedule`` or
    ``guard``.
    ``result``: ``ok``, or ``failed``.
    ``detail``: the error, or what the action involved, such as a revision or an address.
    ``execution``: the name of the execution that performed the action, or empty.
    """

    at: float
    action: str
    node: str
    why: str
    by: str
    result: str
    detail: str = ""
    execution: str = ""
