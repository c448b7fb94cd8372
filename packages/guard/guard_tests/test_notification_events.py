"""Tests that each notification has the event that subscribers filter on, and the right runbook
link."""

from types import SimpleNamespace

import pytest

from guard_tests.contexts import HEALTHY, OUTAGE, UNLOCK, build_execution_data
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import find_lost_quorum
from quorumshift.domain.deployment import poll
from quorumshift.domain.messages import guard, notice
from quorumshift.domain.messages.outcome import stored_notification
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.serialization import to_json
from quorumshift_guard.aws.alerts import send
from quorumshift_guard.model import alerts
from quorumshift_guard.model import notifications as actions
from quorumshift_guard.model.state import Watch
from quorumshift_guard.views.messages import GuardMessages, build_sender, compose_for_action
from tests.sample import SETTINGS

SENDER = build_sender(SETTINGS)
MESSAGES = GuardMessages(SENDER)
DATA = build_execution_data()
PARTIAL = {"leftOut": ["s1"]}
REVERTS = {"restores": True}
REPLACED = build_execution_data(failure={"Error": poll.REPLACED, "Cause": "by r-2"})
NOTHING_TO_UNDO = build_execution_data(stop={"nothingToUndo": True})


def get_runbook_section(notification):
    return notification.message.partition("runbook#")[2].strip()


@pytest.mark.parametrize(
    ("action", "event", "section"),
    [
        (actions.UnlockChanged(UNLOCK, is_on=True), "unlocked", guard.HOTFIX),
        (actions.NodesDown("", leaderless=True), "outage", guard.QUORUM_LOST),
        (actions.NodesDown("", leaderless=False), "outage", guard.QUORUM_LOST),
        (
            actions.QuorumLost(find_lost_quorum(OUTAGE.analysis.observation)),
            "outage",
            guard.QUORUM_LOST,
        ),
        (
            actions.NotGuarded((ProtectionGap("lock-failed", "a", "b"),)),
            "not-guarded",
            guard.BROKEN,
        ),
        (actions.NotGuarded((ProtectionGap("held-r-1", "a", "b"),)), "held", guard.ROLLED_BACK),
        (actions.HealthChanged("", "", is_well=False), "unhealthy", guard.NODE_DOWN),
        (actions.FailedLate(Watch("r-1", 0), "", ""), "failed-late", guard.NODE_DOWN),
        (
            actions.FailedLate(Watch("r-1", 0, rollback_is_futile=True), "", ""),
            "failed-late",
            guard.NODE_DOWN,
        ),
        (actions.DeploymentSeen("", lost_quorum=True), "observed-outage", ""),
        (actions.DeploymentSeen("", lost_quorum=None), "observed-outage", ""),
        (actions.DeploymentSeen("", lost_quorum=False), "observed", ""),
        (actions.SnapshotMissing(""), "no-snapshot", guard.NO_SNAPSHOT),
        (actions.NodesDue(""), "nodes-due", ""),
    ],
)
def test_an_alert_has_its_event_and_runbook_section(action, event, section):
    sent = compose_for_action(action, SETTINGS, HEALTHY)
    assert (sent.event, sent.resolved, get_runbook_section(sent)) == (event, False, section)


@pytest.mark.parametrize(
    ("action", "event"),
    [
        (actions.UnlockChanged(UNLOCK, is_on=False), "unlocked"),
        (actions.HealthChanged("", "", is_well=True), "unhealthy"),
        (actions.ResolveAlert(alerts.OUTAGE, 0), "outage"),
    ],
)
def test_a_resolved_notification_has_the_event_of_its_alert(action, event):
    sent = compose_for_action(action, SETTINGS, HEALTHY)
    assert (sent.event, sent.resolved, get_runbook_section(sent)) == (event, True, "")


@pytest.mark.parametrize(
    ("sent", "event"),
    [
        (notice.build_no_cluster_notice(SENDER, "any wording", ""), "outage"),
        (notice.build_unreconciled_notice(SENDER, ""), "unhealthy"),
        (notice.build_periodic_cleanup_notice(SENDER, ()), "cleaned-up"),
        (MESSAGES.started(DATA), "started"),
        (MESSAGES.rolling_back(DATA, Policy()), "rolling-back"),
        (MESSAGES.rolling_back(NOTHING_TO_UNDO, Policy()), "rolling-back"),
        (MESSAGES.rolling_back(REPLACED, Policy()), "superseded"),
        (MESSAGES.held(DATA, "", "resume").notification, "held"),
        (MESSAGES.failed(DATA, "", touched=True).notification, "failed"),
    ],
)
def test_a_message_from_a_handler_has_its_event(sent, event):
    assert sent.event == event


def publish_and_get_event(stored):
    sent = {}
    topic = SimpleNamespace(publish=lambda subject, message, attributes: sent.update(attributes))
    send(actions.Publish(stored_notification({"message": "", **stored})), "shop", topic, None)
    return sent["event"]


@pytest.mark.parametrize(
    ("outcome", "event"),
    [
        (MESSAGES.deployed(DATA), "deployed"),
        (
            MESSAGES.deployed(build_execution_data(outcome=PARTIAL)),
            "deployed-in-part",
        ),
        (MESSAGES.deployed(build_execution_data(deployment=REVERTS)), "rolled-back"),
        (
            MESSAGES.deployed(build_execution_data(deployment=REVERTS, outcome=PARTIAL)),
            "rolled-back",
        ),
        (
            MESSAGES.rolled_back(DATA, Policy()),
            "rolled-back",
        ),
        (MESSAGES.rolled_back(DATA, Policy(), "r-2"), "superseded"),
        (MESSAGES.rolled_back(REPLACED, Policy()), "superseded"),
    ],
)
def test_an_outcomes_event_does_not_depend_on_its_subject(outcome, event):
    assert publish_and_get_event({**to_json(outcome), "subject": "shop: reworded"}) == event


def test_an_unrecognized_outcome_is_still_sent():
    stored = {"subject": "shop: something new", "event": "from-a-newer-release"}
    assert publish_and_get_event(stored) == "other"
