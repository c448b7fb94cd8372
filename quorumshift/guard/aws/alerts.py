"""Sends a message with the attributes that subscribers filter by, and stores the open troubles."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from functools import reduce

from quorumshift.adapters.aws.table import NoTable
from quorumshift.config.settings import Settings, guard_table
from quorumshift.domain.errors import Transient
from quorumshift.domain.recovery.gaps import ProtectionGap, cannot_observe
from quorumshift.guard.aws.store import Store
from quorumshift.guard.model.alerts import (
    AlertKind,
    Logged,
    OpenAlert,
    Severity,
    after_all_clear,
    after_report,
    classify,
    kind_of,
)
from quorumshift.guard.model.journals import Journal
from quorumshift.guard.model.notifications import Publish
from quorumshift.ports.system import Topic


def send(action: Publish, guard: str, topic: Topic, store: Store) -> None:
    """Publish a message. No fault of the table holds it back."""
    notification = action.notification
    kind = kind_of(notification.event or classify(notification.subject))
    is_over = notification.resolved
    can_wait = _has_only_warned(kind, store) if is_over else action.can_wait
    pages = kind.severity is Severity.CRITICAL
    severity = Severity.WARNING if pages and can_wait else kind.severity
    attributes = {"severity": severity.value, "event": kind.event.value, "guard": guard}
    if kind.all_clear:
        attributes["state"] = "over" if is_over else "open"
    topic.publish(notification.subject, notification.message, attributes)
    if is_over:
        _forget(kind, store)
    elif kind.all_clear:
        _remember(OpenAlert(kind.event, store.clock.now(), severity is Severity.CRITICAL), store)


def open_troubles(store: Store) -> tuple[OpenAlert, ...]:
    """Read the troubles that have had no all-clear. Raises ``Transient``."""
    stored = tuple(store.named(Journal.TROUBLES).newest_first())
    return reduce(after_report, _logged(store), stored)


def gap_of_error(error: Exception, settings: Settings) -> ProtectionGap:
    """Return the gap of a guard that fails with this error. CloudFormation does not notice that a
    table was deleted, so ``install`` would not bring it back."""
    gap = cannot_observe(str(error))
    if settings.observe_only:  # it has no locks
        gap = replace(gap, fix="run `quorumshift doctor`")
    if not isinstance(error, NoTable):
        return gap
    region = "".join(settings.deploy.split(":")[3:4])
    fix = (
        f"run `aws dynamodb create-table --table-name {guard_table(settings.store)} "
        "--attribute-definitions AttributeName=id,AttributeType=S --key-schema "
        f"AttributeName=id,KeyType=HASH --billing-mode PAY_PER_REQUEST --region {region}`. The "
        "guard will restore the contents from its evidence log"
    )
    effect = (
        "the guard cannot send reports" if settings.observe_only else "new deployments are blocked"
    )
    return replace(gap, cause=f"The guard's DynamoDB table is missing, so {effect}", fix=fix)


def _has_only_warned(kind: AlertKind, store: Store) -> bool:
    """Whether the trouble is known to have paged nobody. Then its all-clear does not either."""
    with contextlib.suppress(Transient):
        troubles = open_troubles(store)
        return any(trouble.event == kind.event and not trouble.has_paged for trouble in troubles)
    return False


def _remember(trouble: OpenAlert, store: Store) -> None:
    """Store that a trouble was reported. The table itself may be the trouble."""
    try:
        store.named(Journal.TROUBLES).change(lambda known: after_report(known, trouble))
    except Transient:
        _log(after_report(_logged(store), trouble), store)


def _forget(kind: AlertKind, store: Store) -> None:
    """Forget that a trouble was reported. If that fails, its all-clear is repeated."""
    with contextlib.suppress(Transient):
        store.sent.causes.change(
            lambda causes: tuple(cause for cause in causes if not cause.startswith(kind.causes))
        )
        store.named(Journal.TROUBLES).change(lambda known: after_all_clear(known, kind.event))
    logged = _logged(store)
    if (left := after_all_clear(logged, kind.event)) != logged:
        _log(left, store)


def _logged(store: Store) -> tuple[OpenAlert, ...]:
    """Read the open troubles in the log, as far as that answers."""
    lines = [Logged()]
    stream = store.stream(Logged, Journal.TROUBLES.value)
    store.audit(lambda: lines.append(stream.read() or Logged()))
    return lines[-1].troubles


def _log(troubles: tuple[OpenAlert, ...], store: Store) -> None:
    store.audit(lambda: store.stream(Logged, Journal.TROUBLES.value).write(Logged(troubles)))
