"""Tests how reports read an execution's JSON data (the *document*).

A *finding* is one fact from the document, which a report prints as a line.

In the document, ``observation`` is the last poll. Its ``rollout`` is the deployment, ``meaning`` is
the poll's assessment, and ``unseen`` is a read error. A ``ringing`` alarm is in ALARM state.
"""

from typing import Any

import pytest

from quorumshift.domain import arns
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    build_approval_decision,
    build_handover_approval_request,
)
from quorumshift.domain.deployment.progress import Traffic
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.findings import Finding
from tests.report.execution_data import (
    REVISION,
    build_cluster,
    build_rollout,
    build_verdict,
    findings_of,
    progress_of,
)

JsonObject = dict[str, Any]


def get_only_finding(document: JsonObject) -> Finding:
    (finding,) = findings_of(document)
    return finding


def with_observation(**observation: Any) -> JsonObject:
    return {"observation": observation}


def with_rollout(**rollout: Any) -> JsonObject:
    return with_observation(rollout=build_rollout(**rollout))


REQUEST = {"image": "v7", "description": "", "build": {"repository": "r", "commit": "c", "x": None}}
EVIDENCE = {"voters": ["a", "b"], "learners": ["c"], "healthy": ["a"], "leader": "a", "term": 7}
CLUSTER_SUMMARY = "voters a, b; learners c; leader a, term 7; 1 of 2 healthy"


@pytest.mark.parametrize(
    ("document", "kind", "about", "text"),
    [
        (
            {"request": REQUEST},
            "request",
            "request",
            "image v7; build repository r, commit c",
        ),
        ({"build": {"id": "b:1"}}, "build", "build", "b:1 running"),
        (
            {"build": {"id": "b:1", "status": "failed", "phase": "BUILD"}},
            "build",
            "build",
            "b:1 failed, phase BUILD",
        ),
        (
            {"revision": {**REVISION, "registered": True}},
            "revision",
            "revision",
            "app:6 → app:7 (registered), r@sha256:1",
        ),
        (
            {"revision": {**REVISION, "registered": False}},
            "revision",
            "revision",
            "app:6 → app:7 (already registered), r@sha256:1",
        ),
        (
            {"verification": build_verdict(reasons=["Three vote.", "All answer."])},
            "raft",
            "verification",
            "Three vote. All answer.",
        ),
        ({"deployment": {"id": "d-1"}}, "deployment", "deployment", "d-1 created"),
        (
            {"deployment": {"id": "d-1", "adopted": True}},
            "deployment",
            "deployment",
            "d-1 created by an earlier attempt",
        ),
        (
            with_rollout(stages=[{"name": "Install", "status": "running"}]),
            "stage",
            "stage Install",
            "Install running",
        ),
        (
            with_rollout(stages=[{"name": "Install", "status": "failed", "message": "no room"}]),
            "stage",
            "stage Install",
            "Install failed: no room",
        ),
        (
            with_rollout(traffic={"blue": 87.5, "green": 12.5}),
            "traffic",
            "traffic",
            "blue 87.5%, green 12.5%",
        ),
        (
            # A finished rollback implies that blue has all traffic.
            {"rollback": {"decision": "done"}},
            "traffic",
            "traffic",
            "blue 100%, green 0%",
        ),
        (
            with_observation(
                checks=[{"name": "AfterInstall", "passed": False, "reason": "two tasks"}]
            ),
            "hook",
            "hook AfterInstall",
            "AfterInstall: FAIL. two tasks",
        ),
        (
            with_observation(alarms=[{"name": "slow", "ringing": True, "reason": "8 > 1"}]),
            "alarm",
            "alarm slow",
            "slow is in ALARM state: 8 > 1",
        ),
        (
            with_observation(
                alarms=[{"name": "slow", "ringing": True, "reason": "8 > 1"}],
                rollout=build_rollout(ignoresAlarms=True),
            ),
            "alarm",
            "alarm slow",
            "slow is in ALARM state (all alarms are ignored): 8 > 1",
        ),
        (
            with_observation(alarms=[{"name": "slow", "ringing": False, "off": True}]),
            "alarm",
            "alarm slow",
            "slow is disabled in the deployment group",
        ),
        (
            with_observation(failures=[{"task": "arn:t/c/7", "reason": "exited", "exitCode": 0}]),
            "task",
            "task arn:t/c/7",
            "green task 7 stopped: exited, exit code 0",
        ),
        (
            with_observation(failures=[{"task": "arn:t/c/7", "reason": "exited"}]),
            "task",
            "task arn:t/c/7",
            "green task 7 stopped: exited",
        ),
        (
            with_observation(verdict=build_verdict(**EVIDENCE)),
            "raft",
            "cluster",
            CLUSTER_SUMMARY,
        ),
        (
            with_observation(verdict=build_verdict("wait", ["Not yet."], **EVIDENCE)),
            "raft",
            "cluster",
            f"{CLUSTER_SUMMARY}. Not yet.",
        ),
        (
            with_observation(verdict=build_verdict(term=None, leader=None, voters=[], healthy=[])),
            "raft",
            "cluster",
            "voters unknown; leader none, term None; health unknown",
        ),
        (with_observation(analysis={"waits": "for data"}), "metrics", "analysis", "for data"),
        (with_observation(unseen="no reply"), "error", "unseen", "Could not query AWS: no reply"),
        (
            with_observation(
                meaning={
                    "decision": "failed",
                    "error": "AlarmRang",
                    "cause": "it rang",
                    "advice": "Look.",
                }
            ),
            "error",
            "meaning",
            "AlarmRang: it rang. Look.",
        ),
        (
            with_observation(
                meaning={
                    "decision": "failed",
                    "error": "AlarmRang",
                    "cause": "it rang",
                    "advice": "",
                }
            ),
            "error",
            "meaning",
            "AlarmRang: it rang",
        ),
        ({"stop": {"wasRunning": True}}, "stop", "stop", "the deployment was stopped"),
        (
            {"stop": {"wasRunning": True, "unstoppable": True}},
            "stop",
            "stop",
            "the deployment could no longer be stopped",
        ),
        ({"stop": {"wasRunning": False}}, "stop", "stop", "the deployment had already ended"),
        (
            {"stop": {"wasRunning": False, "progress": "succeeded"}},
            "stop",
            "stop",
            "the deployment had already succeeded",
        ),
        ({"rollback": {"undo": "d-2"}}, "rollback", "undo", "rolling back with deployment d-2"),
        ({"rollback": {"reason": "It waits."}}, "rollback", "rollback", "It waits."),
        (
            {"outcome": {"cluster": build_verdict(reasons=["Three vote."])}},
            "raft",
            "cluster after",
            "Three vote.",
        ),
        ({"outcome": {"cause": "all is well"}}, "outcome", "outcome", "all is well"),
    ],
)
def test_each_part_of_the_execution_data_produces_exactly_one_finding(
    document: JsonObject, kind: str, about: str, text: str
) -> None:
    found = get_only_finding(document)
    assert (found.kind, found.subject, found.text) == (kind, about, text)


NODES = [
    {"address": "a", "colour": "green", "standing": "voter"},
    {"address": "b", "colour": "blue", "standing": "voter"},
    {"address": "c", "colour": "green", "standing": "voter"},
    {"address": "d", "colour": "green", "standing": "learner"},
]


@pytest.mark.parametrize(
    ("document", "data"),
    [
        ({"request": REQUEST}, {key: REQUEST[key] for key in ("image", "build")}),
        ({"build": {"id": "b:1"}}, {"id": "b:1"}),
        ({"revision": REVISION}, REVISION),
        ({"verification": build_verdict("wait")}, {"decision": "wait"}),
        ({"deployment": {"id": "d-1"}}, {"id": "d-1"}),
        (
            with_rollout(stages=[{"name": "Install", "status": "done"}]),
            {"name": "Install", "status": "done"},
        ),
        (with_rollout(traffic={"blue": 90, "green": 10}), {"blue": 90, "green": 10}),
        (
            with_observation(checks=[{"name": "n", "passed": True, "reason": "r"}]),
            {"name": "n", "passed": True, "reason": "r"},
        ),
        (
            with_observation(alarms=[{"name": "n", "ringing": False}]),
            {"name": "n", "ringing": False},
        ),
        (with_observation(failures=[{"task": "t", "reason": "r"}]), {"task": "t", "reason": "r"}),
        (with_observation(cluster=build_cluster(*NODES)), {"blue": 1, "green": 2}),
        (
            with_observation(verdict=build_verdict("wait")),
            {"decision": "wait", "term": 7},
        ),
        (
            with_observation(meaning={"decision": "failed", "error": "E", "cause": "c"}),
            {"error": "E", "cause": "c"},
        ),
        ({"stop": {"wasRunning": True}}, {"wasRunning": True}),
        ({"rollback": {"undo": "d-2"}}, {"undo": "d-2"}),
        (
            {"rollback": {"decision": "wait", "reason": "r"}},
            {"decision": "wait", "reason": "r", "undo": None},
        ),
        (
            {"outcome": {"cluster": build_verdict(reasons=["r"])}},
            {"decision": "proceed", "reasons": ["r"]},
        ),
    ],
)
def test_a_finding_includes_the_data_it_was_built_from(
    document: JsonObject, data: JsonObject
) -> None:
    assert get_only_finding(document).data.items() >= data.items()


def test_the_votes_are_counted_by_colour() -> None:
    found = get_only_finding(with_observation(cluster=build_cluster(*NODES)))
    assert (found.kind, found.subject, found.text) == ("votes", "votes", "1 blue, 2 green")


def test_a_builds_log_is_a_finding_of_its_own() -> None:
    told = findings_of({"build": {"id": "b:1", "log": "https://l"}})
    assert [(one.kind, one.subject, one.text) for one in told] == [
        ("build", "build", "b:1 running"),
        ("build", "build's log", "log: https://l"),
    ]


@pytest.mark.parametrize(
    ("alarm", "quiet"),
    [
        ({"ringing": False}, True),
        ({"ringing": True, "reason": "r"}, False),
        ({"ringing": False, "off": True}, False),
    ],
)
def test_only_an_enabled_alarm_that_is_not_firing_is_initially_hidden(
    alarm: JsonObject, quiet: bool
) -> None:
    assert (
        get_only_finding(with_observation(alarms=[{"name": "slow", **alarm}])).quiet_at_first
        is quiet
    )


@pytest.mark.parametrize("status", ["pending", "skipped", "unknown"])
def test_a_stage_that_has_not_started_produces_no_finding(status: str) -> None:
    assert findings_of(with_rollout(stages=[{"name": "Install", "status": status}])) == ()


@pytest.mark.parametrize(
    "document",
    [
        {"request": {}},
        {"build": {"status": "running", "phase": "BUILD"}},
        {"revision": {"from": "arn:x/app:6"}},
        {"deployment": {"adopted": True}},
        {"rollback": {}},
        {"outcome": {}},
        with_observation(meaning={"cause": "c"}, verdict={"decision": "wait"}, unseen=None),
    ],
)
def test_missing_data_makes_no_finding(document: JsonObject) -> None:
    assert findings_of(document) == ()


def test_check_results_in_the_outcome_override_those_of_the_last_poll() -> None:
    check = {"name": "AfterInstall", "passed": True, "reason": "later"}
    document = {
        "observation": {"checks": [{**check, "passed": False, "reason": "before"}]},
        "outcome": {"checks": [check]},
    }
    assert get_only_finding(document).text == "AfterInstall: pass. later"


@pytest.mark.parametrize("malformed", [[None], [{"name": 7}], {"not": "a list"}, "text"])
@pytest.mark.parametrize("key", ["checks", "alarms", "failures", "cluster", "verdict", "meaning"])
def test_a_malformed_part_of_a_poll_is_ignored_and_the_rest_is_read(key, malformed) -> None:
    rollout = build_rollout(stages=[{"name": "Install", "status": "running"}])
    document = with_observation(rollout=rollout, **{key: malformed})
    assert get_only_finding(document).text == "Install running"


@pytest.mark.guard
def test_a_rule_from_a_later_release_leaves_the_reason_for_the_wait() -> None:
    poll = {"meaning": {"decision": "wait"}, "waitsFor": "A reason.", "rule": "from-tomorrow"}
    assert get_only_finding({"nodeByNode": True, "observation": poll}).text == "A reason."


def test_rollback_traffic_and_nodes_override_those_of_the_last_poll() -> None:
    def build_poll(green, nodes):
        rollout = build_rollout(traffic={"blue": 100 - green, "green": green})
        return {"rollout": rollout, "cluster": build_cluster(*nodes)}

    before, back = build_poll(90, NODES), build_poll(40, NODES[:1])
    both = progress_of({"observation": before, "rollback": back})
    assert both.traffic == Traffic(60, 40)
    assert [node.address for node in both.members] == ["a"]
    assert progress_of({"observation": before, "rollback": {}}).traffic == Traffic(10, 90)
    assert progress_of({"rollback": {**back, "decision": "done"}}).traffic == Traffic(100, 0)


@pytest.mark.parametrize("weights", [{"blue": 10}, {"green": 10}, {"blue": "10", "green": 90}])
def test_incomplete_traffic_is_ignored(weights: JsonObject) -> None:
    assert progress_of(with_rollout(traffic=weights)).traffic is None


def test_health_verdict_is_the_latest_and_is_absent_during_a_rollback() -> None:
    polled = with_observation(verdict=build_verdict("wait"))
    assert progress_of(polled).verdict.decision == "wait"
    assert progress_of({**polled, "rollback": {}}).verdict is None
    ended = {**polled, "rollback": {}, "outcome": {"cluster": build_verdict()}}
    assert progress_of(ended).verdict.decision == "proceed"


@pytest.mark.parametrize("said", [None, False, "true", 1, True])
def test_alarms_are_ignored_only_if_the_flag_is_exactly_true(said: Any) -> None:
    alarms = [{"name": "slow", "ringing": True}]
    document = with_observation(rollout=build_rollout(ignoresAlarms=said), alarms=alarms)
    assert ("ignored" in get_only_finding(document).text) == (said is True)


def test_an_arn_suffix_tolerates_malformed_values() -> None:
    assert [arns.arn_suffix(arn) for arn in ("arn:x/c/7", None, "7")] == ["7", "", "7"]


@pytest.mark.parametrize("status", ["pending", "running", "done"])
@pytest.mark.parametrize("said", [0, 1, 2])
def test_approval_is_pending_only_while_requested_undecided_and_its_stage_runs(
    status: str, said: int
) -> None:
    """``said`` is the number of logged records: none, the request, or the request and the
    decision."""
    stages = [{"name": "AfterAllowTraffic", "status": status}]
    checks = (
        build_handover_approval_request("", 0),
        build_approval_decision(HANDOVER, approved=True, who="ada"),
    )[:said]
    document = {"observation": {"rollout": build_rollout(stages=stages), "checks": to_json(checks)}}
    approval = progress_of(document).approval
    assert (approval and approval.pause) is (HANDOVER if (said, status) == (1, "running") else None)
    assert progress_of({**document, "stop": {}}).approval is None


def test_preemption_finding_needs_both_a_deployment_and_a_reason() -> None:
    """The ``room`` key describes the deployment that this execution preempted."""
    room = {"deployment": "d-0", "reason": "d-0 is rolled back", "stopped": True}
    assert get_only_finding({"room": room}) == Finding(
        "deployment", "room", "d-0 is rolled back", room
    )
    for little in ({"deployment": "d-0"}, {"reason": "nothing is under way", "stopped": True}):
        assert findings_of({"room": little}) == ()


def test_requested_approvals_are_printed_as_a_comma_separated_list() -> None:
    told = findings_of({"request": {"approval": ["before-traffic", "before-handover"]}})
    assert "approval before-traffic, before-handover" in [one.text for one in told]
