"""Tests that only one recovery runs at a time, and that its lock never outlives the invocation."""

from types import SimpleNamespace

import pytest

from quorumshift.adapters.aws.table import DynamoTable
from quorumshift.usecases.recovery.recovery_lock import RecoveryLock
from tasks.recover import run_locked
from tests.crash.tables import Tables

RECOVER, PLAN, UNINSTALL = {"way": "2"}, {}, {"uninstall": "s3://bucket/final"}
RAN = {"ran": True}
HELD = "Another `quorumshift recover` or `uninstall` is changing the cluster"


class Function:
    """The Recover function's lock, with a table and a clock that the test controls."""

    def __init__(self):
        self.tables, self.time = Tables(), 1000.0
        self.dynamodb = SimpleNamespace(**self.tables.operations())
        clock = SimpleNamespace(now=lambda: self.time)
        self.lock = RecoveryLock(DynamoTable(self.dynamodb, "owner"), clock)

    def invoke(self, event, run=lambda: RAN):
        context = SimpleNamespace(get_remaining_time_in_millis=lambda: 900_000)
        return run_locked(self.lock, event, context, run)

    def before_next_write(self, action):
        """Call ``action(write)`` in place of the next write."""
        put = self.dynamodb.put_item

        def replacement(**request):
            self.dynamodb.put_item = put
            action(lambda: put(**request))

        self.dynamodb.put_item = replacement


@pytest.fixture
def function():
    return Function()


@pytest.mark.parametrize("first", [RECOVER, UNINSTALL])
@pytest.mark.parametrize("second", [RECOVER, PLAN, UNINSTALL, RECOVER | {"withoutLock": True}])
def test_a_second_invocation_is_refused_until_the_first_has_ended(function, first, second):
    replies = function.invoke(first, lambda: [function.invoke(second) for _ in range(2)])
    assert [HELD in str(reply) for reply in replies] == [True, True]
    assert function.invoke(second) == RAN


def test_an_invocation_that_the_sdk_repeats_leaves_the_first_ones_lock(function):
    """The SDK sends the same event again if the connection drops during a recovery."""
    event = RECOVER | {"attempt": "a1"}
    replies = function.invoke(event, lambda: [function.invoke(one) for one in (event, RECOVER)])
    assert [HELD in str(reply) for reply in replies] == [True, True]


def test_a_command_releases_the_lock_that_its_crashed_invocation_took(function):
    def crash():
        function.invoke({"release": "a1"})
        return function.invoke(RECOVER)

    assert function.invoke(RECOVER | {"attempt": "a1"}, crash) == RAN


def test_a_plan_does_not_block_a_recovery(function):
    assert function.invoke(PLAN, lambda: function.invoke(RECOVER)) == RAN


def test_a_failed_recovery_can_be_repeated_at_once(function):
    with pytest.raises(ZeroDivisionError):
        function.invoke(RECOVER, lambda: 1 / 0)
    assert function.invoke(RECOVER) == RAN


def test_the_lock_of_a_killed_function_expires_at_its_deadline(function):
    function.lock.acquire("killed", 900)
    function.time += 899
    assert "within 1 min" in function.invoke(RECOVER)["plan"]["reason"]
    function.time += 1
    assert function.invoke(RECOVER) == RAN


def test_a_command_releases_only_the_lock_of_its_own_attempt(function):
    function.lock.acquire("crashed", 900)
    function.invoke({"release": "another"})
    assert HELD in str(function.invoke(RECOVER))
    function.invoke({"release": "crashed"})
    assert function.invoke(RECOVER) == RAN


def test_a_recovery_that_loses_the_race_for_the_lock_is_refused(function):
    function.before_next_write(lambda write: (function.lock.acquire("rival", 900), write()))
    assert HELD in str(function.invoke(RECOVER))


def test_a_write_that_the_sdk_repeats_still_takes_the_lock(function):
    function.before_next_write(lambda write: (write(), write()))
    assert function.invoke(RECOVER) == RAN


def test_an_unreachable_table_allows_a_plan_but_a_recovery_needs_the_override(function):
    function.tables.exists = False
    assert function.invoke(PLAN) == RAN
    assert "add --without-lock" in function.invoke(RECOVER)["plan"]["reason"]
    assert "Cannot tell whether" in function.invoke(UNINSTALL)["failure"]
    assert function.invoke(RECOVER | {"withoutLock": True}) == RAN


def test_an_outage_during_a_recovery_does_not_hide_its_result(function):
    def run():
        function.tables.exists = False
        return RAN

    assert function.invoke(RECOVER, run) == RAN
