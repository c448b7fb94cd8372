"""Tests the outputs and custom resources that updating an already deployed stack relies on."""

import pytest

from quorumshift.adapters.aws.listener_guard import route_name
from quorumshift.domain.releases import VERSION
from tests.infra.template import Template, merge_stacks
from tests.releases.recordings import SUPPORTED, load_recorded_interface
from tests.synthesized import FORMAT_3, LAUNCHED, synthesized


@pytest.mark.extended
@pytest.mark.parametrize("release", SUPPORTED)
def test_every_stack_output_of_a_supported_release_still_exists(release):
    its_format = [FORMAT_3] if release == "0.10.0" else []
    today = Template(merge_stacks(synthesized(LAUNCHED, *its_format)))
    removed = load_recorded_interface(release)["outputs"] - today.outputs.keys()
    assert removed <= {"HandOver"}  # the changelog has the upgrade step


def test_each_stack_outputs_the_quorumshift_version(template):
    parts = ("Network", "Service", "Deployment")
    assert {template.outputs[f"{part}Version"]["Value"] for part in parts} == {VERSION}


def test_listener_guard_lists_each_listeners_port_certificate_and_tls_policy(snaketron):
    """The listener guard is a custom resource that refuses updates that would reset traffic
    weights.

    If its routes differed from what AWS describes, it would refuse the first update while green is
    serving. This test covers certificates, which ``tests/releases/test_listener_guard.py`` can't.
    """
    listeners = snaketron.of("AWS::ElasticLoadBalancingV2::Listener").values()
    weighted = [one for one in listeners if one["DefaultActions"][0]["Type"] == "forward"]
    custom = snaketron.of("AWS::CloudFormation::CustomResource").values()
    (guard,) = (resource for resource in custom if "Routes" in resource)
    assert guard["Routes"] == [
        route_name(one["Port"], one["Certificates"][0]["CertificateArn"], one["SslPolicy"])
        for one in weighted
    ]
    assert {tag["Key"] for tag in guard["StackTags"]} == {"environment", "service"}


@pytest.mark.extended
def test_only_an_older_file_that_would_publish_etcd_has_a_creation_refusal():
    def list_refusals(*overrides):
        template = Template(merge_stacks(synthesized(LAUNCHED, *overrides)))
        checks = template.of("AWS::CloudFormation::CustomResource").values()
        return [check["CreationRefusal"] for check in checks if "CreationRefusal" in check]

    (refusal,) = list_refusals(FORMAT_3)
    assert "Anyone on the internet" in refusal
    assert list_refusals() == []
