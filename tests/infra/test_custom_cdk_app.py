"""Tests using quorumshift's constructs in a user's own CDK app."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorumshift.config import Configuration, Service, checked, load
from quorumshift.domain.errors import InvalidConfiguration
from tests.infra.template import list_warnings
from tests.synthesized import ADOPT, ETCD, SNAKETRON

EXAMPLE = Path(__file__).parents[2] / "examples" / "cdk" / "app.py"
ORDERS = """
[service]
name = "orders"
desired_count = 5
[environment]
name = "staging"
[raft]
tolerance = 2
[load_balancer]
plain_http = true
"""


def list_resource_types(folder: Path) -> dict[str, list[str]]:
    """Map each stack to its resource types. Logical IDs vary with a construct's path in the app."""
    manifest = json.loads((folder / "manifest.json").read_text(encoding="utf-8"))
    types_by_stack = {}
    for id, artifact in manifest["artifacts"].items():
        if artifact["type"] == "aws:cloudformation:stack":
            properties = artifact["properties"]
            template = (folder / properties["templateFile"]).read_text(encoding="utf-8")
            resources = json.loads(template)["Resources"].values()
            types_by_stack[properties.get("stackName", id)] = sorted(
                resource["Type"] for resource in resources
            )
    return types_by_stack


@pytest.mark.slow
def test_example_cdk_app_synthesizes_the_same_resource_types_as_the_cli(tmp_path: Path) -> None:
    described = tmp_path / "quorumshift.toml"
    described.write_text(ORDERS, encoding="utf-8")
    bundled = "from infra.bundled_node import use_bundled_node as use; use(); import runpy, sys; "
    run = f"{bundled}runpy.run_path({str(EXAMPLE)!r})"
    own = {**os.environ, "CDK_OUTDIR": str(tmp_path / "own")}
    subprocess.run([sys.executable, "-c", run], env=own, check=True)
    command = [sys.executable, "-m", "infra", "--config", str(described)]
    subprocess.run([*command, "--output", str(tmp_path / "ours")], check=True)
    own_kinds = list_resource_types(tmp_path / "own")
    assert set(own_kinds) == {"orders-network", "orders-service", "orders-deployment"}
    assert own_kinds == list_resource_types(tmp_path / "ours")
    assert list_warnings(tmp_path / "own") == []


@pytest.mark.parametrize("file", [ETCD, SNAKETRON, ADOPT])
def test_configuration_loaded_from_a_file_passes_validation_unchanged(file: Path) -> None:
    described = load(file)
    assert checked(described) == described


def test_configuration_built_in_python_is_validated_like_a_file() -> None:
    with pytest.raises(InvalidConfiguration, match=r"service.port must be .* not 0"):
        checked(Configuration(service=Service(name="orders", port=0)))
