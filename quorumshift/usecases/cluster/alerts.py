"""Alerts the operator to a cluster's problems, without repeating an alert on the same day."""

import contextlib
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.state import SAME_PROBLEM_SECONDS, find_lost_quorum, fingerprint
from quorumshift.domain.messages.guard import Sender
from quorumshift.domain.messages.notice import (
    Notification,
    build_misrouted_notice,
    build_not_guarded_notice,
    build_quorum_lost_notice,
    build_unreconciled_notice,
)
from quorumshift.domain.messages.repairs import build_unknown_learner_notice
from quorumshift.domain.reconciler.gaps import (
    ProtectionGap,
)
from quorumshift.ports.system import Notifier, SentMessages


@dataclass(frozen=True, slots=True)
class Alerter:
    """Notifies the operator of what quorumshift cannot repair."""

    service: Sender
    notifier: Notifier
    sent: SentMessages

    def report_unreconciled(
        self, cluster: ClusterObservation | None, reason: str, bad_copy: str = ""
    ) -> None:
        """Notify the operator that the voters can't be updated to match the running tasks.

        If ``cluster``, the last observation, shows a lost quorum, report that instead, once a day.
        Every later handover finds the same task with a ``bad_copy``, so that is also sent daily.
        """
        if cluster and bad_copy:
            cause = f"bad-copy-{arn_suffix(bad_copy)}-{cluster.at // SAME_PROBLEM_SECONDS:.0f}"
            self.notify_once(cause, build_unreconciled_notice(self.service, reason))
            return
        lost_quorum = find_lost_quorum(cluster) if cluster else None
        if cluster is None or lost_quorum is None:
            notice = build_unreconciled_notice(self.service, reason)
            self.notifier.notify(notice)
            return
        cause = f"lost-quorum-{fingerprint(cluster, SAME_PROBLEM_SECONDS)}"
        self.notify_once(cause, build_quorum_lost_notice(self.service, lost_quorum))

    def report_misrouting(self, problem: ProtectionGap, cluster: ClusterObservation) -> None:
        """Report misrouted traffic once a day, and again if the nodes change, since the fix may
        differ."""
        cause = f"{problem.code}-{fingerprint(cluster, SAME_PROBLEM_SECONDS)}"
        self.notify_once(cause, build_misrouted_notice(self.service, problem.cause, problem.fix))

    def report_unknown_learners(self, cluster: ClusterObservation) -> None:
        """Report each unreachable learner that is left in the cluster, once a day."""
        for address in sorted({*cluster.unrecognized} & {*cluster.read_replicas}):
            cause = f"learner-{address.split()[0]}-{cluster.at // SAME_PROBLEM_SECONDS:.0f}"
            self.notify_once(cause, build_unknown_learner_notice(self.service, address))

    def notify_once(self, cause: str, notice: Notification) -> None:
        """Send a message, unless one with this cause was sent."""
        if not self.sent.was_sent(cause):
            self.notifier.notify(notice)
            self.sent.claim(cause)  # only now, so that a message that failed is sent again

    def report_gaps(self, gaps: Iterable[ProtectionGap], now: float) -> None:
        """Notify the operator of each gap in the quorum's protection, at most once a day.

        If the record of sent messages is unavailable, perhaps in the same outage, every call
        notifies.
        """
        causes = {f"{gap.code}-{now // SAME_PROBLEM_SECONDS:.0f}": gap for gap in gaps}
        with contextlib.suppress(Exception):
            causes = {cause: gap for cause, gap in causes.items() if not self.sent.was_sent(cause)}
        if not causes:
            return
        notice = build_not_guarded_notice(self.service, (gap.sentence for gap in causes.values()))
        self.notifier.notify(notice)
        with contextlib.suppress(Exception):
            for cause in causes:
                self.sent.claim(cause)
