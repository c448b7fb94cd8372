"""Tests what only applies to the Go example."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from tests.servers.examples.cluster import ExampleBench, HashicorpBench
from tests.servers.examples.programs import HASHICORP, build_hashicorp, run_go

pytestmark = pytest.mark.slow
on_hashicorp = pytest.mark.parametrize("bench", ["hashicorp"], indirect=True)
STATICCHECK = "honnef.co/go/tools/cmd/staticcheck@v0.8.2"


@pytest.mark.seam("raft-package")
def test_the_example_passes_go_vet_and_gofmt() -> None:
    """``run_go`` raises if the command fails."""
    run_go("vet", "./...")
    assert subprocess.check_output(["gofmt", "-l", HASHICORP], text=True) == ""


@pytest.mark.timeout(900)
def test_the_example_passes_staticcheck() -> None:
    run_go("run", STATICCHECK, "./...")


@pytest.mark.seam("raft-package")
@pytest.mark.timeout(900)
def test_the_packages_unit_tests_pass_under_the_race_detector() -> None:
    environment = {**os.environ, "CGO_ENABLED": "1"}
    subprocess.run(["go", "test", "-race", "./..."], cwd=HASHICORP, env=environment, check=True)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "pass the node's IP address"),
        (["node-1"], "is not an IP address"),
        (["127.0.0.1", "127.0.0.2"], "the founders must include 127.0.0.1"),
    ],
)
def test_hashicorp_example_explains_bad_arguments(arguments: list[str], message: str) -> None:
    command = [build_hashicorp(), *arguments]
    result = subprocess.run(command, env={}, capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert message in result.stderr


def test_hashicorp_node_reports_its_cluster_id_before_applying_any_entry(tmp_path: Path) -> None:
    """Otherwise, quorumshift would mistake the node for a member of another cluster, and advise
    stopping it."""
    with contextlib.closing(HashicorpBench(tmp_path)) as bench:
        first = bench.voters[0]
        bench.start({first: bench.voters})
        alone = bench.status(first)
        bench.found()
        assert alone["appliedIndex"] == 0
        assert alone["cluster"] == bench.status(first)["cluster"]


@on_hashicorp
def test_any_path_is_a_key_and_bad_input_changes_nothing(bench: ExampleBench) -> None:
    for address in bench.voters:
        assert bench.request(address, "PUT", "/a/b", [b'{"value": "1"}'])[0] == 200
        assert bench.request(address, "PUT", "/a/b", [b'{"value": 2}'])[0] == 400
        assert bench.request(address, "PUT", "/%ff", [b'{"value": "2"}'])[0] == 400
        assert bench.request(address, "GET", "/a/b") == (200, b'{"value":"1"}')
    assert bench.ask(bench.leader(), "POST", "/raft/members", address="a/b").status == 409
