"""Tests which of several invocations wait for a new cluster's tasks, which never respond here."""

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from quorumshift.domain.errors import Transient
from quorumshift.usecases.cluster.bootstrap import Bootstrapper, WaitClaim
from tests.domain.reconciler.test_bootstrap import OBSERVATION, RUNNING, WAITING, change_node_c


class Claims(set):
    def claim(self, key):
        is_new = key not in self
        self.add(key)
        return is_new


def build_bootstrapper(wait_claim, cluster, record, pauses):
    return Bootstrapper(
        service=None,
        observer=SimpleNamespace(observe=lambda deployment: cluster),
        store=SimpleNamespace(read=lambda: record),
        tasks=SimpleNamespace(statuses=dict.fromkeys),
        notifier=None,
        sent=None,
        clock=SimpleNamespace(now=lambda: cluster.at + sum(pauses), sleep=pauses.append),
        wait_claim=wait_claim,
    )


def measure_wait(wait_claim, cluster=OBSERVATION):
    """Return the seconds for which one call waits."""
    pauses = []
    assert build_bootstrapper(wait_claim, cluster, WAITING, pauses).ensure_bootstrapped()
    return sum(pauses)


def test_only_the_first_invocation_waits_for_the_same_tasks():
    claims = Claims()
    assert measure_wait(WaitClaim(claims)) >= 60
    assert measure_wait(WaitClaim(claims)) == 0


@pytest.mark.parametrize("cluster", [change_node_c(task="d"), replace(OBSERVATION, at=60)])
def test_another_invocation_waits_for_a_new_task_or_in_the_next_minute(cluster):
    claims = Claims()
    measure_wait(WaitClaim(claims))
    assert measure_wait(WaitClaim(claims), cluster) >= 60


def test_an_invocation_keeps_its_claim_when_it_retries():
    claim = WaitClaim(Claims())
    measure_wait(claim)
    assert measure_wait(claim) >= 60


def test_a_caller_without_a_claim_always_waits():
    assert measure_wait(None) >= 60


def test_the_holder_waits_as_long_as_the_last_invocation_that_it_turns_away_would():
    claims = Claims()
    waited = measure_wait(WaitClaim(claims), replace(OBSERVATION, at=1))
    assert measure_wait(WaitClaim(claims), replace(OBSERVATION, at=59)) == 0
    assert 1 + waited >= 59 + 60


def test_an_invocation_that_may_not_wait_does_not_rule_out_a_total_loss():
    claim = WaitClaim(SimpleNamespace(claim=lambda _: False))
    reason = build_bootstrapper(claim, OBSERVATION, RUNNING, []).report_loss(OBSERVATION)
    assert "Another invocation is waiting" in reason


def test_an_invocation_waits_if_the_claim_cannot_be_stored():
    sent = SimpleNamespace(claim=Mock(side_effect=Transient("CloudWatch Logs is unavailable")))
    assert measure_wait(WaitClaim(sent)) >= 60
