"""Tests how the executor claims a burst of events, and how it logs a bootstrap.

Several reconcilers can start at once. Only the one that gets the *turn* observes the cluster.
"""

import json
from types import SimpleNamespace

from guard_tests.contexts import build_reconciler_context
from guard_tests.observations import build_observation
from quorumshift.domain.errors import Transient
from quorumshift.usecases.cluster.bootstrap import Bootstrapper
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift_guard.aws.action_log import COMMAND_LOGGER, ActionLog
from quorumshift_guard.aws.store import Store
from quorumshift_guard.decisions.duties.reconciler import share_observation
from quorumshift_guard.decisions.results import record_action_result
from quorumshift_guard.executor import Executor
from quorumshift_guard.model.actions import Bootstrap, ForgetBootstrap


class SingleItemTable:
    """A fake DynamoDB table with conditional writes, which also acts as its only item."""

    text = ""
    serial = 0

    def get(self, key):
        return self

    def put(self, key, text, *, over):
        if over != self.serial:
            return False
        self.text = text
        self.serial += 1
        return True


class LosesReply(SingleItemTable):
    def put(self, key, text, *, over):
        super().put(key, text, over=over)
        raise Transient("connection reset")


class Retries(SingleItemTable):
    def put(self, key, text, *, over):
        super().put(key, text, over=over)
        return super().put(key, text, over=over)


def gets_turn(table, now=1000.0):
    clock = SimpleNamespace(now=lambda: now)
    store = Store(table, None, "group", clock)
    executor = Executor(None, None, store, None, clock, None, ActionLog(store, COMMAND_LOGGER))
    known = build_reconciler_context(settings={"service_count": 10}, now=now)
    (claim,) = share_observation(known).actions
    return record_action_result(known, claim, executor.execute(claim)).notes.has_turn


def test_only_the_first_reconciler_of_a_burst_gets_the_turn():
    """With ten services, a claim covers three seconds."""
    table = SingleItemTable()
    turns = [gets_turn(table, now) for now in (1000.0, 1000.0, 1002.0, 1003.0)]
    assert turns == [True, False, False, True]


def test_a_reconciler_observes_if_the_reply_to_its_claim_is_lost():
    assert gets_turn(LosesReply())


def test_a_reconciler_observes_if_the_retry_of_its_claim_meets_the_first_try():
    assert gets_turn(Retries())


class Overtaken(SingleItemTable):
    """A table in which another reconciler's claim always arrives first."""

    def put(self, key, text, *, over):
        other = SingleItemTable()
        assert gets_turn(other)
        super().put(key, other.text, over=over)
        return False


def test_reconciler_loses_the_turn_to_a_faster_claim_with_the_same_timestamp():
    assert not gets_turn(Overtaken())


def test_a_bootstrap_is_logged_when_it_changes_its_record(caplog):
    records = [None]
    clock = SimpleNamespace(now=lambda: 1000.0)
    bootstrapper = Bootstrapper(
        service=None,
        observer=SimpleNamespace(
            observe=lambda deployment: build_observation("good0").analysis.observation
        ),
        store=SimpleNamespace(read=lambda: records[-1], write=records.append),
        tasks=SimpleNamespace(statuses=lambda _: {}, send=lambda *_: ()),
        notifier=None,
        sent=None,
        clock=clock,
    )
    log = ActionLog(SimpleNamespace(audit=lambda _: None), COMMAND_LOGGER)
    ports = SimpleNamespace(job={ClusterWiring: SimpleNamespace(bootstrapper=bootstrapper)}.get)
    executor = Executor(None, None, None, None, clock, ports, log)
    with caplog.at_level("INFO", COMMAND_LOGGER.name):
        for action in (Bootstrap(), Bootstrap(), ForgetBootstrap(), ForgetBootstrap()):
            executor.execute(action)
    assert [(line["action"], line["why"]) for line in map(json.loads, caplog.messages)] == [
        ("bootstrap", "The bootstrap state changed to running."),
        ("bootstrap", "The bootstrap state changed to waiting."),
    ]
