"""Tests the parsing of responses that differ between etcd versions. Each parameter ID lists the
versions that return the response."""

import pytest

from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.servers.etcd.control import is_change_confirmed
from quorumshift.servers.etcd.view import parse_status

ALREADY_A_VOTER = "can only promote a learner member"
BEHIND = f"{ALREADY_A_VOTER} which is in sync with leader"
UNSTARTED = "re-configuration failed due to not enough started members"
UNSUPPORTED_ON_LEARNER = "etcdserver: rpc not supported for learner"


@pytest.mark.parametrize(
    ("status", "text", "error", "advice"),
    [
        pytest.param(412, BEHIND, Transient, "catching up", id="seen: 3.4.23"),
        pytest.param(400, BEHIND, Transient, "catching up", id="seen: 3.5.1, 3.6.14, 3.7.1"),
        pytest.param(500, UNSTARTED, Transient, "never started", id="seen: 3.5.1"),
        pytest.param(
            400, "Peer URLs already exists", ChangeRefused, "already registered", id="seen: 3.6.14"
        ),
        pytest.param(
            400, "member ID already exist", ChangeRefused, "already registered", id="seen: 3.7.1"
        ),
    ],
)
def test_error_message_decides_whether_a_rejection_is_transient_or_permanent(
    status: int, text: str, error: type[Exception], advice: str
) -> None:
    with pytest.raises(error, match=advice):
        is_change_confirmed(
            "change",
            (ALREADY_A_VOTER,),  # the errors that mean "already done"
            "a",
            JsonResponse(status, {"message": f"etcdserver: {text}"}),
        )


@pytest.mark.parametrize(
    ("status", "text"),
    [
        pytest.param(503, UNSUPPORTED_ON_LEARNER, id="seen: 3.5.1, 3.5.30"),
        pytest.param(400, UNSUPPORTED_ON_LEARNER, id="seen: 3.6.14, 3.7.1"),
        pytest.param(500, "context deadline exceeded", id="seen: 3.5.1, a write without a quorum"),
    ],
)
def test_learner_or_timeout_error_leaves_a_change_unconfirmed_without_raising(
    status: int, text: str
) -> None:
    assert not is_change_confirmed("change", (), "a", JsonResponse(status, {"message": text}))


@pytest.mark.parametrize(
    "text",
    [
        pytest.param("memberID:7 alarm:NOSPACE ", id="seen: 3.5.1, 3.5.30, 3.6.14"),
        pytest.param("memberID:7 alarm:NOSPACE", id="seen: 3.7.1"),
        pytest.param("memberID:7  alarm:NOSPACE", id="only read in the source: 3.7.1"),
    ],
)
def test_nospace_alarm_in_any_format_suggests_compacting_and_defragmenting(text: str) -> None:
    status = parse_status("a", {"header": {"member_id": "7"}, "errors": [text]}, None)
    assert "compact and defragment" in status.report.alarms[0]
