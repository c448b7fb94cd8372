"""What docs/checks.md says that a team's function gets, and what it may return."""

from __future__ import annotations

import json
import re
import tomllib

from quorumshift.config import load
from quorumshift.domain.deployment.checks import Answer, event, read_answer
from quorumshift.domain.deployment.progress import Deployment, Progress, Traffic
from tests.pages.blocks import ROOT, blocks
from tests.synthesized import ETCD

_BLOCKS = {one.language: one.text for one in blocks() if one.heading == "Paths and functions"}


def test_the_function_gets_what_the_page_says() -> None:
    told = json.loads(_BLOCKS["json"])
    service, revision = told["taskDefinition"].split(":")
    rollout = Deployment(
        told["deployment"], Progress.RUNNING, traffic=Traffic(90, 10), revision=int(revision)
    )
    assert event(service, service, told["testUrl"], rollout) == told


def test_what_the_page_lets_it_return_is_read() -> None:
    page = (ROOT / "docs" / "checks.md").read_text(encoding="utf-8")
    yes, no = re.findall(r'`(\{"ok": .*?\})`', page)
    assert read_answer(yes).ok is True
    assert read_answer(no) == Answer(False, "3 of 40 payments failed")


def test_the_checks_on_the_page_can_be_configured() -> None:
    checks = tomllib.loads(_BLOCKS["toml"])["checks"]
    assert [check.name for check in load(ETCD, {"checks": checks}).checks] == ["cart", "smoke"]


def test_the_comparisons_on_the_page_can_be_configured() -> None:
    (block,) = (one for one in blocks() if one.heading == "Green against blue")
    assert len(load(ETCD, tomllib.loads(block.text)).checks) == 3
