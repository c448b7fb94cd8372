"""What the doctor reads of target groups."""

from __future__ import annotations

from quorumshift.doctor.aws.load_balancer import targets
from tests.adapters.aws.api import Api
from tests.adapters.aws.doctor.answers import answering
from tests.domain.doctor.fit_account import EXPECTED


def test_the_protocol_version_is_read():
    group = {"TargetGroupArn": "arn:group", "TargetGroupName": "blue", "TargetType": "ip"}
    elbv2 = Api(
        "elbv2",
        describe_target_groups={"TargetGroups": [group, group | {"ProtocolVersion": "GRPC"}]},
        describe_target_group_attributes={"Attributes": []},
        describe_target_health={"TargetHealthDescriptions": []},
    )
    found = targets(answering(elbv2=elbv2), EXPECTED).there
    assert [one.protocol for one in found] == ["HTTP1", "GRPC"]
