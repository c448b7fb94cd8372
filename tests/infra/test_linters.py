"""Tests that the templates pass cdk-nag and cfn-lint."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift_rehearsal.database.authority import ca_file
from tests.config.sample_keys import PUBLIC, VPC
from tests.synthesized import (
    ADOPT,
    BOOTSTRAPPED,
    BY_ECS,
    CREATED_ROLLING,
    ETCD,
    LAUNCHED,
    NINE_SERVICE_GUARD,
    OTHER_IMAGES,
    PUBLIC_HOST,
    ROLLING,
    ROOT,
    SCALING,
    SECURE,
    SECURED,
    SLACK_SECRET,
    SMALLEST,
    SNAKETRON,
    STOCK,
    STOCK_BY_ECS,
    synthesized,
)

pytestmark = pytest.mark.slow

OPTIONAL_FEATURES = {
    "notifications.email": "someone@example.com",
    "notifications.alarms": True,
    "github.repository": "owner/name",
    **SLACK_SECRET,
}

ADOPTED_NETWORK = {f"adopt.{name}": value for name, value in {**VPC, **PUBLIC}.items()}


@pytest.mark.guard
def test_cdk_nag_finds_nothing(tmp_path: Path) -> None:
    """``awake`` lists the findings in one extra, deliberately faulty stack. A guard for existing
    services has one stack, and every other configuration has three."""
    described = [
        (ETCD, {}),
        (SNAKETRON, {**OPTIONAL_FEATURES, "database.ca_file": str(ca_file())}),
        (ADOPT, {}),
        (ETCD, {"service.name": "by-ecs", **BY_ECS, **SCALING, **BOOTSTRAPPED}),
        (ETCD, {"service.name": "beside", **ADOPTED_NETWORK, **SECURED, **OTHER_IMAGES}),
        (LAUNCHED, SECURE),
        (SMALLEST, STOCK),
        (SMALLEST, STOCK_BY_ECS),
    ]
    guards = [(ROLLING, {}), (ROLLING, NINE_SERVICE_GUARD)]
    described += [*guards, (SMALLEST, CREATED_ROLLING)]
    services = json.dumps([(str(file), overrides) for file, overrides in described])
    done = subprocess.run(
        [sys.executable, "-m", "tests.infra.run_cdk_nag", str(tmp_path), services],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    answer = json.loads(done.stdout.splitlines()[-1])
    assert answer["found"] == []
    assert answer["awake"], "cdk-nag overlooked an open bucket: it did not run"
    assert len(answer["looked at"]) == 3 * len(described) - 2 * len(guards) + 1


@pytest.mark.guard
def test_cfn_lint_finds_nothing(snaketron_assembly: Path, adopting_assembly: Path) -> None:
    """A template takes up to 30 seconds, so this skips the sample service, which SnakeTron
    covers."""
    scaling = synthesized(ETCD, {**BY_ECS, **SCALING})
    stock = (synthesized(SMALLEST, keys) for keys in (STOCK, STOCK_BY_ECS))
    rolling = (synthesized(ROLLING, NINE_SERVICE_GUARD), synthesized(SMALLEST, CREATED_ROLLING))
    assemblies = (snaketron_assembly, adopting_assembly, scaling, *stock, *rolling)
    templates = [file for one in assemblies for file in sorted(one.glob("*.template.json"))]
    templates += synthesized(LAUNCHED, SECURE).glob("*-service.template.json")
    templates += synthesized(SMALLEST, PUBLIC_HOST).glob("*-service.template.json")
    assert len(templates) >= len(assemblies)
    done = subprocess.run(
        [Path(sys.executable).with_name("cfn-lint"), *templates],
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
