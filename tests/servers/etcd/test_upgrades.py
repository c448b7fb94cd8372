"""Tests the checks of an etcd upgrade that need only the container definitions."""

import pytest

from quorumshift.domain.ecs.task_definitions import Container, parse_container
from quorumshift.servers.etcd.upgrades import check_upgrade

OFFICIAL = "quay.io/coreos/etcd"
CORRUPT_CHECK = "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK"


def check(old, new, **settings):
    return list(check_upgrade(parse_container({"image": new, **settings}), Container(image=old)))


@pytest.mark.parametrize(
    ("old", "new", "is_refused"),
    [
        ("v3.5.37", "v3.7.5", True),
        ("3.5", "3.8", True),
        ("v3.5.37", "v3.6.18", False),
        ("v3.7.5", "v3.5.37", False),
        ("latest", "v3.7.5", False),
    ],
)
def test_only_an_upgrade_that_skips_a_minor_version_is_refused(old, new, is_refused):
    findings = check(f"{OFFICIAL}:{old}", f"{OFFICIAL}:{new}")
    assert [finding.blocks_deployment for finding in findings] == [True] * is_refused
    assert all("latest 3.6 release first" in finding.fix for finding in findings)


@pytest.mark.parametrize("source", ["environment", "secrets"])
@pytest.mark.parametrize(
    ("old", "new", "is_refused"),
    [
        pytest.param(f"{OFFICIAL}:v3.6.18", f"{OFFICIAL}:v3.7.5", True, id="upgrade to 3.7"),
        pytest.param(f"{OFFICIAL}:v3.7.4", f"{OFFICIAL}:v3.7.5", False, id="already on 3.7"),
        pytest.param(f"{OFFICIAL}:v3.5.37", f"{OFFICIAL}:v3.6.18", False, id="upgrade to 3.6"),
        pytest.param("orders:v1", "orders:v2", False, id="the tags show no version"),
    ],
)
def test_an_experimental_variable_is_named_with_its_replacement(old, new, is_refused, source):
    key = "valueFrom" if source == "secrets" else "value"
    variables = [{"name": name, key: "true"} for name in (CORRUPT_CHECK, "ETCD_DEBUG")]
    (finding,) = check(old, new, **{source: variables})
    assert f"replace {CORRUPT_CHECK} with InitialCorruptCheck=true" in finding.fix
    assert "ETCD_DEBUG" not in finding.fix
    assert finding.blocks_deployment is is_refused
