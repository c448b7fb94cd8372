"""Tests that the parts (named groups of tests) cover every test, and that CI runs the key tests.

A seam is an integration that's tested with real components on both sides. CI runs the quick and
extended suites, but not the slow suite.
"""

import re

import pytest

from quorumshift.registry import ENGINES, SERVERS
from tests.parts.running import collect
from tests.parts.table import CURRENT_ETCD, OTHERS, PARTS, UNIT, jobs_of, row_of
from tests.source_files import list_source_files
from tests.suites import EXTENDED, QUICK, SLOW

pytestmark = pytest.mark.seam("parts")

SEAMS = {"command", *SERVERS, *ENGINES, "postgres", "action", "aws-cli", "cdk", "wheel", "browser"}
"""The ``command`` seam covers the CLI, the packaged functions, the state machines and real etcd."""
ONLY_NIGHTLY = {"kafka"}
"""CI must not need Maven, so it tests the Kafka adapter with recorded responses."""


@pytest.fixture(scope="module")
def cases():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("JSII_NODE", "/no/node")  # fails any test module that imports the CDK
        return collect()


@pytest.mark.guard
def test_every_test_is_in_exactly_one_job_and_no_part_is_empty(cases):
    jobs = jobs_of(cases)
    assert sorted(case.id for job in jobs for case in job.cases) == sorted({c.id for c in cases})
    assert {job.part for job in jobs} == set(PARTS)


@pytest.mark.guard
def test_every_test_file_is_collected(cases):
    files = {name for name in list_source_files() if re.search(r"(^|/)test_\w+\.py$", name)}
    assert files - {case.file for case in cases} == set()


@pytest.mark.guard
def test_every_row_in_the_parts_table_matches_a_test(cases):
    assert {row_of(case) for case in cases} == {*UNIT, *OTHERS}


@pytest.mark.guard
def test_every_required_integration_is_tested_outside_the_slow_suite(cases):
    marks = {mark for case in cases if case.suite != SLOW for mark in case.marks}
    assert {f"seam:{name}" for name in SEAMS - ONLY_NIGHTLY} - marks == set()


@pytest.mark.guard
def test_ci_runs_the_schedules_that_found_bugs_and_both_deployment_modes(cases):
    in_ci = [case for case in cases if case.suite != SLOW]
    bad_days = [
        case for case in cases if re.search(r"::test_failure_scenario_keeps_the_quorum", case.id)
    ]
    assert bad_days
    assert set(bad_days) <= set(in_ci)
    assert {row_of(case).part for case in in_ci} >= {"blue-green", "rolling"}


def test_ci_runs_a_deployment_and_a_restore_on_the_etcd_that_new_starters_pin(cases):
    on_current_etcd = [
        case for case in cases if case.suite != SLOW and CURRENT_ETCD in PARTS[row_of(case).part]
    ]
    assert any("seam:starter" in case.marks for case in on_current_etcd)
    assert any("seam:etcd" in case.marks and "/restore/" in case.file for case in on_current_etcd)


def test_the_quick_suite_has_one_end_to_end_deployment(cases):
    heavy = [case for case in cases if case.suite == QUICK and not case.is_unit]
    assert [row_of(case).part for case in heavy] == ["blue-green"]


@pytest.mark.guard
def test_extended_suite_needs_only_six_servers_two_compilers_and_four_tools(cases):
    needed = {name for case in cases if case.suite == EXTENDED for name in PARTS[row_of(case).part]}
    servers = {"etcd-3.7", "zookeeper", "nats", "consul", "nomad", "vault"}
    assert needed == servers | {"go", "rust", "chromium", "aws-cdk", "iam-simulate", "iproute2"}
