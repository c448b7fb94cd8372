"""Tests that user-defined ``[[checks]]`` roll back a version that is healthy but slow for its
users."""

from pathlib import Path

import pytest

from quorumshift_rehearsal.samples import ETCD
from tests.docs.blocks import iter_code_blocks
from tests.rehearsal.command_runner import rehearse
from tests.rehearsal.quick_config import write_quick_config

pytestmark = pytest.mark.slow

CANARY = {"CodeDeployDefault.ECSAllAtOnce": "CodeDeployDefault.ECSCanary10Percent15Minutes"}
CHECKS = """
[[checks]]
name = "data"
path = "/kv"

[[checks]]
name = "waiting time"
function = "orders-smoke"
seconds = 45
"""
SMOKE = '''
"""Waits, as users do, until the new version has answered."""

import time
import urllib.request


def handler(event, context):
    if event["stage"] == "test":
        return {"ok": True, "reason": "no user is on it yet"}
    url = event["testUrl"].replace(":9090", ":8080") + "/kv?limit=1"
    while True:
        began = time.monotonic()
        with urllib.request.urlopen(url) as answer:
            version = answer.headers["X-Version"]
        seconds = time.monotonic() - began
        if version == "2":
            return {"ok": seconds < 1, "reason": f"a user of version 2 waited {seconds:.1f} s"}
'''


def test_function_check_rolls_back_a_slow_version_at_a_tenth_of_the_traffic(tmp_path: Path) -> None:
    """No alarm fires, because this configuration's response time threshold is a minute."""
    config_file, smoke = write_quick_config(ETCD, tmp_path, CANARY), tmp_path / "smoke.py"
    config_file.write_text(config_file.read_text(encoding="utf-8") + CHECKS, encoding="utf-8")
    smoke.write_text(SMOKE, encoding="utf-8")
    arguments = ("--config", str(config_file), "--function", f"orders-smoke={smoke}")
    code, result = rehearse("--fault", "slow-green", *arguments)
    assert (code, result["outcome"]) == (3, "RolledBack"), result
    why = 'your check "waiting time" failed with 10% of traffic on green: a user of version 2'
    assert result["cause"].startswith(why)
    hooks = {hook["name"]: hook for hook in result["hooks"]}
    asked = "Your checks passed: data, waiting time."
    assert hooks["AfterAllowTestTraffic"]["reason"].endswith(asked)
    assert hooks["AllowTraffic"]["reason"].startswith(why)
    assert (result["versionServed"], result["requests"]["failed"]) == ("1", 0)
    assert result["quorum"]["lostSeconds"] == 0


def test_a_metric_check_catches_a_slow_version_at_a_tenth_of_the_traffic(tmp_path: Path) -> None:
    """Uses the check from the manual, with the load balancer's metrics. The Lambda functions call
    etcd over gRPC here, to show that their packages include what gRPC needs."""
    config_file = write_quick_config(ETCD, tmp_path, {"[raft]": "[raft]\ngrpc = true"})
    (block,) = (one for one in iter_code_blocks() if one.heading == "Compare green with blue")
    config_file.write_text(config_file.read_text(encoding="utf-8") + block.text, encoding="utf-8")
    arguments = ("--config", str(config_file), "--engine", "ecs", "--strategy", "canary:10%/120m")
    code, result = rehearse("--fault", "slow-green", "--rate", "50", *arguments)
    why = 'your check "response time" failed with 10% of traffic on green: '
    why += "the condition was false for 2 min"
    assert result["cause"].startswith(why), result
    assert (code, result["versionServed"], result["requests"]["failed"]) == (3, "1", 0)
