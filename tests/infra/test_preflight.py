"""Tests the templates with cdk-preflight, which finds requests that fit CloudFormation's schemas
but that the AWS services reject."""

import json
import subprocess
import sys

import pytest

from tests.synthesized import (
    BY_ECS,
    CUSTOM_ALARMS_AND_CHECKS,
    DAILY_SNAPSHOTS,
    LAUNCHED,
    NINE_SERVICE_GUARD,
    ROLLING,
    ROOT,
    SCALING,
    SLACK_SECRET,
    SNAKETRON,
    with_database,
)

SERVICES = [
    (SNAKETRON, with_database(**SLACK_SECRET)),
    (LAUNCHED, BY_ECS | SCALING | DAILY_SNAPSHOTS | CUSTOM_ALARMS_AND_CHECKS),
    (ROLLING, NINE_SERVICE_GUARD),
]
"""One service for each engine. The first uses CodeDeploy, and gets the planted fault."""


@pytest.mark.extended
@pytest.mark.guard
def test_cdk_preflight_finds_only_the_planted_fault(tmp_path):
    services = json.dumps([(str(file), overrides) for file, overrides in SERVICES])
    done = subprocess.run(
        [sys.executable, "-m", "tests.infra.run_cdk_preflight", str(tmp_path), services],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assembly = tmp_path / "assembly"
    assert len(list(assembly.glob("*.template.json"))) == 3 + 3 + 1
    report = json.loads((assembly / "validation-report.json").read_text(encoding="utf-8"))
    findings = [
        (construct["constructPath"].partition("/")[0], violation["ruleName"])
        for plugin in report["pluginReports"]
        for violation in plugin["violations"]
        for construct in violation["violatingConstructs"]
    ]
    assert findings == [("snaketron-prod-service", "pf-elbv2-lb-idle-timeout-range")], done.stderr
