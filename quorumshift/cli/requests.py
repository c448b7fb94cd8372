"""Fits a request to the release of the stacks that will read it."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from quorumshift.cli.service import Service
from quorumshift.domain.description.deployment import Deployment
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.releases import ALWAYS_KNOWN
from quorumshift.domain.request.preview import Preview
from quorumshift.domain.request.request import Request, parse_request


def checked(request: dict[str, Any], usual: Deployment) -> Request:
    """Read the request as a stack with this configuration would. Raises ``InvalidRequest``."""
    return parse_request(
        request,
        usual.config,
        irreversible=usual.irreversible,
        approval=usual.approve,
        engine=usual.engine,
        minutes=usual.deadline_minutes - usual.minutes_after_traffic,
    )


def fitted(service: Service, request: dict[str, Any]) -> tuple[dict[str, Any], str]:
    """Return what to send, and why the stacks cannot take it; empty: they can.

    If their release cannot be found out, they decide themselves: the first state of an execution
    refuses an unknown key.
    """
    if request.keys() <= ALWAYS_KNOWN:
        return request, ""
    stack = service.release
    known = stack.request_keys if stack else ()
    sent = without_defaults(request, service.configuration.deployment, known)
    return sent, stack.refusal(sent) if stack else ""


def why_not_copied(service: Service, request: dict[str, Any], preview: Preview) -> str:
    """Return why the stacks cannot copy the revision that the request names; empty: they can, or
    need not. They learnt that together with ``asServed``."""
    if preview.after and "image" not in request:
        return ""
    stack = service.release
    if stack is None or "asServed" in stack.request_keys:
        return ""
    return (
        f"{stack.lacks('how to copy a named revision')}, or register the copy yourself: "
        "`quorumshift deploy --task-definition FILE.json`"
    )


def without_defaults(
    request: dict[str, Any], usual: Deployment, keep: Collection[str]
) -> dict[str, Any]:
    """Leave out the keys that change nothing with this configuration.

    ``keep``: those that the stacks are known to read. They may have been deployed from another
    file, and a rollback must not wait for an approval or a freeze that this one lacks.
    """
    for key in sorted(request.keys() - ALWAYS_KNOWN - set(keep)):
        rest = {other: value for other, value in request.items() if other != key}
        if (key == "overrideFreeze" and not usual.freezes) or _same(request, rest, usual):
            request = rest
    return request


def _same(one: dict[str, Any], other: dict[str, Any], usual: Deployment) -> bool:
    try:
        return checked(one, usual) == checked(other, usual)
    except InvalidRequest:  # another key needs the one that is missing
        return False
