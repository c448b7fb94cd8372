"""Tests the tags and names with which a guard shares an AWS account with other teams."""

import pytest

from guard_tests.infra.synthesis import list_resource_properties, synthesize_guard_stack
from quorumshift.config import load
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift_guard.infra.terraform import write_module
from tests.synthesized import IN_A_COMPANY, NINE_SERVICE_GUARD, ROLLING, synthesized


@pytest.mark.extended
def test_configured_tag_replaces_a_default_tag_whose_key_differs_only_in_case():
    assert synthesize_guard_stack({}).tags == {"service": "keeper", "environment": "prod"}
    assert synthesize_guard_stack(IN_A_COMPANY).tags == IN_A_COMPANY["environment.tags"]


@pytest.mark.extended
def test_terraform_bucket_prefix_uses_the_guards_name_despite_a_custom_service_tag(tmp_path):
    write_module(synthesized(ROLLING, IN_A_COMPANY), tmp_path)
    assert 'bucket_prefix = "staging-guard-"' in (tmp_path / "main.tf").read_text()


@pytest.mark.parametrize(
    ("keys", "says"),
    [(["Team", "team"], "both Team and team"), ([f"t{n}" for n in range(49)], "51 tags")],
)
def test_configuration_with_duplicate_or_too_many_tags_is_rejected(keys, says):
    """quorumshift adds two tags of its own, so 49 configured tags exceed AWS's limit of 50."""
    load(ROLLING, {"environment.tags": dict.fromkeys(keys[1:], "any")})  # valid with one fewer
    with pytest.raises(InvalidConfiguration, match=says):
        load(ROLLING, {"environment.tags": dict.fromkeys(keys, "any")})


@pytest.mark.extended
def test_dashboard_and_role_names_include_the_region_only_if_by_region_is_set():
    def names(keys):
        return [
            one[k]
            for k in ("DashboardName", "RoleName")
            for one in list_resource_properties(keys)
            if k in one
        ]

    assert names(NINE_SERVICE_GUARD) == ["nine", "nine-github"]
    assert names(IN_A_COMPANY) == [
        {"Fn::Join": ["", [start, {"Ref": "AWS::Region"}]]}
        for start in ("staging-", "staging-github-")
    ]
