"""What the doctor says of the file, the account and its limits."""

from __future__ import annotations

from quorumshift.doctor.account import account, configuration, limits
from quorumshift.doctor.diagnose import Fact
from tests.domain.doctor.pages import case, compare
from tests.domain.doctor.spoilt import function


def test_the_file_is_named_with_what_it_adopts() -> None:
    cases = {"adopted": case({}, adopt={"vpc": "vpc-1", "cluster": True})}
    compare(lambda expected, *_: configuration(expected), cases)


def test_an_account_needs_the_bootstrap_stack_in_version_6() -> None:
    cases = {f"bootstrap {one}": case({"bootstrap": Fact(one)}) for one in ("5", "6", "new")}
    compare(lambda expected, facts, _: account(expected, facts), cases)


def test_the_limits_must_leave_room_for_a_deployment() -> None:
    cases = {
        "just enough": case({"quota": {"FARGATE": Fact(1.5)}, "unreserved": Fact(100)}),
        "AWS tells no limits": case({"quota": {"FARGATE": Fact()}, "unreserved": Fact()}),
        "nothing is reserved": case({"unreserved": Fact(10)}, functions={"reserve": False}),
        "one hook is gone": case(function("app-after-install", Fact())),
    }
    compare(lambda expected, facts, _: limits(expected, facts), cases)
