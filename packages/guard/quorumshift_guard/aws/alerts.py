"""Publishes notifications, and tracks the *open* alerts: those not yet reported as resolved.

Open alerts are stored in DynamoDB, or in the evidence log while DynamoDB is unavailable. Their
stored name is ``troubles``. ``store.audit`` runs a call on that log, and only warns if it fails.
"""

import contextlib
from dataclasses import replace
from functools import reduce

from quorumshift.adapters.aws.table import NoTable
from quorumshift.config.settings import Settings
from quorumshift.domain.errors import Transient
from quorumshift.domain.reconciler.gaps import ProtectionGap, build_reconciler_failure_gap
from quorumshift.ports.system import Topic
from quorumshift_guard.aws.store import Store
from quorumshift_guard.model.alerts import (
    AlertKind,
    LoggedAlerts,
    OpenAlert,
    Severity,
    add_open_alert,
    get_alert_kind,
    remove_open_alert,
)
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.notifications import Publish


def send(action: Publish, guard: str, topic: Topic, store: Store) -> None:
    """Publish a notification with the attributes that subscribers filter by, even if DynamoDB is
    down.

    A critical alert that can wait is sent as a warning. If its kind has a resolved notification
    (``all_clear``), the alert is also recorded as open or closed.
    """
    notification = action.notification
    kind = get_alert_kind(notification.event)
    is_resolved = notification.resolved
    can_wait = _has_only_warned(kind, store) if is_resolved else action.can_wait
    severity = kind.severity
    if severity is Severity.CRITICAL or (kind.may_page and (action.is_urgent or is_resolved)):
        severity = Severity.WARNING if can_wait else Severity.CRITICAL
    attributes = {"severity": severity.value, "event": kind.event.value, "guard": guard}
    if kind.all_clear:
        attributes["state"] = "over" if is_resolved else "open"
    topic.publish(notification.subject, notification.message, attributes)
    if is_resolved:
        _close_alert(kind, store)
    elif kind.all_clear:
        _record_open_alert(
            OpenAlert(kind.event, store.clock.now(), severity is Severity.CRITICAL), store
        )


def read_open_alerts(store: Store) -> tuple[OpenAlert, ...]:
    """Read and merge the open alerts in DynamoDB and the evidence log. Raises ``Transient``."""
    stored = tuple(store.named(Journal.TROUBLES).newest_first())
    return reduce(add_open_alert, _read_logged_alerts(store), stored)


def build_gap_for_error(error: Exception, settings: Settings) -> ProtectionGap:
    """Describe an error that stops the guard as a protection gap, with advice."""
    gap = build_reconciler_failure_gap(str(error))
    if settings.observe_only:  # the usual advice is about locks, which this mode doesn't use
        gap = replace(gap, fix="run `quorumshift doctor`")
    if not isinstance(error, NoTable):
        return gap
    fix = (
        "run `quorumshift install --restore-deleted`. The guard then rebuilds its state from the "
        "evidence log"
    )
    effect = (
        "the guard cannot send reports" if settings.observe_only else "new deployments are blocked"
    )
    return replace(gap, cause=f"The guard's DynamoDB table is missing, so {effect}", fix=fix)


def _has_only_warned(kind: AlertKind, store: Store) -> bool:
    """Return whether the open alert is known to have paged nobody, in which case its resolved
    notification shouldn't either."""
    with contextlib.suppress(Transient):
        alerts = read_open_alerts(store)
        return any(alert.event == kind.event and not alert.has_paged for alert in alerts)
    return False


def _record_open_alert(alert: OpenAlert, store: Store) -> None:
    """Store an open alert, falling back to the evidence log, since the alert may be about
    DynamoDB."""
    try:
        store.named(Journal.TROUBLES).change(lambda alerts: add_open_alert(alerts, alert))
    except Transient:
        _write_logged_alerts(add_open_alert(_read_logged_alerts(store), alert), store)


def _close_alert(kind: AlertKind, store: Store) -> None:
    """Delete an open alert and its deduplication keys, so that it can be sent again. If this fails,
    the resolved notification is repeated."""
    with contextlib.suppress(Transient):
        store.sent.causes.change(
            lambda causes: tuple(cause for cause in causes if not cause.startswith(kind.causes))
        )
        store.named(Journal.TROUBLES).change(lambda alerts: remove_open_alert(alerts, kind.event))
    logged = _read_logged_alerts(store)
    if (remaining := remove_open_alert(logged, kind.event)) != logged:
        _write_logged_alerts(remaining, store)


def _read_logged_alerts(store: Store) -> tuple[OpenAlert, ...]:
    """Read the open alerts in the evidence log, or return none if the log is unavailable."""
    lines = [LoggedAlerts()]
    stream = store.stream(LoggedAlerts, Journal.TROUBLES.value)
    store.audit(lambda: lines.append(stream.read() or LoggedAlerts()))
    return lines[-1].troubles


def _write_logged_alerts(alerts: tuple[OpenAlert, ...], store: Store) -> None:
    """Write the open alerts to the evidence log, ignoring a failure."""
    store.audit(
        lambda: store.stream(LoggedAlerts, Journal.TROUBLES.value).write(LoggedAlerts(alerts))
    )
