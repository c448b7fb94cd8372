"""What the doctor says of the topic, and of the schedule of the canary."""

from __future__ import annotations

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.facts import Canary, Topic
from quorumshift.doctor.notifications import notifications, schedule
from tests.domain.doctor.pages import case, compare


def test_whoever_is_to_get_messages_must_have_confirmed() -> None:
    none = {"email": ""}
    cases = {
        "the subscription has expired": case({"topic": Fact(Topic(0, 0))}),
        "no e-mail, no subscriber": case({"topic": Fact(Topic(0, 0))}, notifications=none),
        "no e-mail, one is pending": case({"topic": Fact(Topic(0, 1))}, notifications=none),
        "no e-mail, one has confirmed": case({}, notifications=none),
    }
    compare(notifications, cases)


def test_a_canary_that_is_off_is_no_fault() -> None:
    cases = {
        "not wanted": case({"schedule": Fact()}, schedule={"enabled": False}),
        "switched off": case({"schedule": Fact(Canary(False, "rate(1 day)", "arn:deploy"))}),
    }
    compare(schedule, cases)
