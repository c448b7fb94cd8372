"""Tests which of several invocations wait for a new cluster's tasks, which never respond here."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.usecases.cluster.bootstrap import Bootstrapper, WaitClaim
from tests.domain.reconciler.test_bootstrap import OBSERVATION, WAITING, change_node_c


class Claims(set):
    def claim(self, key):
        is_new = key not in self
        self.add(key)
        return is_new


def measure_wait(wait_claim, cluster=OBSERVATION):
    """Return the seconds for which one call waits."""
    pauses = []
    bootstrapper = Bootstrapper(
        service=None,
        observer=SimpleNamespace(observe=lambda deployment: cluster),
        store=SimpleNamespace(read=lambda: WAITING),
        tasks=SimpleNamespace(statuses=dict.fromkeys),
        notifier=None,
        sent=None,
        clock=SimpleNamespace(now=lambda: sum(pauses), sleep=pauses.append),
        wait_claim=wait_claim,
    )
    assert bootstrapper.ensure_bootstrapped()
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
