"""Tests the parsing, timing and expected outcomes of ``rehearse --fault NAME@MOMENT``.

A *moment* is when the fault is injected: a phase (``before``), a traffic share (``30%``), or a
handover step (``promote-2`` is the second promotion). The *fault matrix*, ``all_faults``, lists the
combinations to rehearse.

``before``, ``during`` and ``after`` refer to the traffic shift, and ``during`` begins at 50%.
``handed-over`` is after the last hook has succeeded, but before blue stops.
"""

import re
from collections import Counter

import pytest

from awsstage.core.world import Event
from quorumshift.domain.handover.steps import StepKind
from quorumshift_rehearsal.faults.matrix import all_faults, expected_outcomes, handover_steps
from quorumshift_rehearsal.faults.moments import Moment, Phase, parse_moment
from quorumshift_rehearsal.faults.table import (
    FAULTS,
    Action,
    Fault,
    format_fault_table,
    parse_fault,
)
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.samples import ETCD


@pytest.mark.parametrize(
    ("text", "moment"),
    [
        ("bad-image", None),
        ("kill-green", Moment(Phase.DURING)),
        ("kill-green@before", Moment(Phase.BEFORE)),
        ("alarm@30%", Moment(Phase.TRAFFIC, 30)),
        ("alarm@100%", Moment(Phase.TRAFFIC, 100)),
        ("stop@handed-over", Moment(Phase.HANDED_OVER)),
        ("kill-green@promote-2", Moment(Phase.STEP, 2, StepKind.PROMOTE)),
        ("lost-reply", Moment(Phase.STEP, 2, StepKind.PROMOTE)),
        ("handover-killed@release-12", Moment(Phase.STEP, 12, StepKind.RELEASE)),
    ],
)
def test_fault_is_parsed_with_its_explicit_or_default_moment(
    text: str, moment: Moment | None
) -> None:
    fault = parse_fault(text)
    assert (fault.name, fault.moment) == (text, moment)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("kill-gren", "did you mean kill-green? choose one of bad-image, "),
        ("", "choose one of bad-image, "),
        ("bad-image@before", "can't be changed; use bad-image without @MOMENT"),
        ("kill-green@", "kill-green can't be injected at ''; choose from before, "),
        ("kill-green@promote", "a traffic percentage such as 30%"),
        ("kill-green@promote-0", "promote-1"),
        ("api-outage@promote-2:0", "must be 1 to 10800 seconds, not '0'"),
        ("api-outage@promote-2:1h", "for example, api-outage@promote-2:600"),
        ("stop@promote-2:60", "stop can't be injected at 'promote-2:60'"),
        ("kill-green@101%", "30%"),
        ("kill-green@start", "before, "),
        ("lost-reply@before", "choose from lock-1, admit-1, promote-1, "),
        ("kill-blue-leader@handed-over", "choose from before, "),
        ("stop@replaceAll-1", "promote-1"),
    ],
)
def test_invalid_fault_is_rejected_with_a_one_line_hint(text: str, said: str) -> None:
    with pytest.raises(ValueError, match=re.escape(said)) as refused:
        parse_fault(text)
    assert "\n" not in str(refused.value)


def make_event(kind: str, **data: object) -> Event:
    return Event(1.0, kind, "said", {"deployment": "d-1", **data})


@pytest.mark.parametrize(
    ("moment", "comes", "does_not"),
    [
        (
            "before",
            make_event("hook", event="BeforeAllowTraffic", status="InProgress"),
            make_event("hook", event="BeforeAllowTraffic", status="Succeeded"),
        ),
        ("30%", make_event("traffic", green=30, blue=70), make_event("traffic", green=40, blue=60)),
        (
            "during",
            make_event("traffic", green=50, blue=50),
            make_event("traffic", green=40, blue=60),
        ),
        ("during", make_event("traffic", green=100, blue=0), make_event("traffic", port=8080)),
        (
            "after",
            make_event("traffic", event="AllowTraffic", status="Succeeded"),
            make_event("traffic", event="AllowTestTraffic", status="Succeeded"),
        ),
        (
            "handed-over",
            make_event("hook", event="AfterAllowTraffic", status="Succeeded"),
            make_event("hook", event="AfterAllowTraffic", answer="Succeeded"),
        ),
        (
            "handed-over",
            make_event("hook", event="AfterAllowTraffic", status="Succeeded"),
            make_event("x"),
        ),
    ],
)
def test_moment_is_triggered_only_by_its_matching_event(
    moment: str, comes: Event, does_not: Event
) -> None:
    found = parse_moment(moment)
    assert found is not None
    assert found.comes_with(comes)
    assert not found.comes_with(does_not)


def test_traffic_event_does_not_trigger_a_handover_step_moment() -> None:
    step = parse_moment("promote-2")
    assert step is not None
    assert not step.comes_with(make_event("traffic", green=50))
    assert str(step) == "promote-2"


def test_handover_step_moments_are_listed_in_the_planned_order() -> None:
    assert " ".join(map(str, handover_steps(3))) == (
        "lock-1 admit-1 promote-1 remove-1 release-1 lock-2 admit-2 promote-2 remove-2 "
        "transfer-1 release-2 lock-3 admit-3 promote-3 remove-3"
    )
    kinds = Counter(step.kind for step in handover_steps(5))
    assert (kinds[StepKind.ADMIT], kinds[StepKind.PROMOTE], kinds[StepKind.REMOVE]) == (5, 5, 5)


@pytest.mark.parametrize("nodes", [3, 5])
def test_fault_matrix_is_parsable_and_covers_every_engine_independent_fault(nodes: int) -> None:
    names = all_faults(nodes)
    assert len(set(names)) == len(names)
    assert [parse_fault(name).name for name in names] == names
    everywhere = {name for name, fault in FAULTS.items() if not fault.engine}
    assert {name.partition("@")[0] for name in names} == everywhere
    steps = {f"@{step}" for step in handover_steps(nodes)}
    for name in ("kill-green", "alarm", "stop", "stop-without-functions", "partition-leader"):
        mine = {each.removeprefix(name) for each in names if each.partition("@")[0] == name}
        assert {*steps, "@before", "@during", "@after"} <= mine
    assert {f"alarm@{share}%" for share in range(10, 101, 10)} <= set(names)
    assert "kill-blue-leader@transfer-1" in names


def test_fault_matrix_kills_a_blue_leader_or_follower_only_while_one_exists() -> None:
    names = all_faults(3)
    # Just before transfer-1, the leader is the last blue voter. It's then a follower until
    # remove-3.
    assert "kill-blue-leader@remove-3" not in names
    assert "kill-blue-follower@remove-2" in names
    assert "kill-blue-follower@remove-3" in names
    assert "kill-blue-follower@transfer-1" not in names


def test_expected_outcome_is_looked_up_by_fault_and_moment() -> None:
    assert expected_outcomes("kill-green@promote-2") == (Outcome.DEPLOYED,)
    assert expected_outcomes("kill-blue-leader@before") == (Outcome.ROLLED_BACK,)
    assert expected_outcomes("stop@admit-3") == (Outcome.ROLLED_BACK,)
    # This fault partitions a blue voter before the deployment starts.
    assert expected_outcomes("degraded") == (Outcome.FAILED,)
    assert expected_outcomes("partition-leader@promote-2") != (Outcome.DEPLOYED,)


def test_fault_without_a_declared_outcome_raises_key_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(FAULTS, "new", Fault("new", "something new", Action.STOP))
    with pytest.raises(KeyError):
        expected_outcomes("new")


def test_help_lists_every_fault_and_its_default_moment() -> None:
    text = format_fault_table()
    assert all(f"\n  {name} " in text for name in FAULTS)
    assert "\n  kill-green             during     a green task dies" in text
    assert max(map(len, text.splitlines())) < 80
    assert "%" not in text  # argparse would read it as a format


@pytest.mark.parametrize(
    ("fault", "engine", "minutes"),
    [("stop@handed-over", "ecs", 5), ("stop@after", "ecs", None), ("stop@handed-over", None, None)],
)
def test_fault_after_the_handover_adds_bake_time_with_the_ecs_engine(
    fault: str, engine: str | None, minutes: int | None
) -> None:
    """Without a bake time, ECS stops blue at once, so an alarm or a stop would come too late."""
    options = Options(3, 1, 50, 60, parse_fault(fault), ETCD.configuration, engine=engine)
    assert options.overrides.get("deployment.bake_minutes") == minutes
