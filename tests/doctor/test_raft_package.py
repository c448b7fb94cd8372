"""Tests that ``doctor`` and ``status`` name ``raft vendor`` for an outdated package."""

import re
from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.diagnose import diagnose_group, find_pending_stacks
from quorumshift.doctor.package_copies import get_shipped
from quorumshift.doctor.raft_package import read_package_copies
from quorumshift.domain.cluster.server_state import Package, ServerState
from quorumshift.report.read import nodes as node_rows
from tests.cli.simulated.shell import open_shell
from tests.doctor.accounts import EXPECTED, build_expected, fit

CURRENT, OLD = Package("go", get_shipped("go").version), Package("go", "0.12.9")


def write_copy_of_0_12(project):
    (project / "quorumshift").mkdir()
    (project / "quorumshift" / "run.go").write_text("package quorumshift\n")


def report_package(cluster, package):
    nodes = tuple(replace(node, server=ServerState(package)) for node in cluster.nodes)
    return replace(cluster, nodes=nodes)


def list_package_checks(project, package):
    expected = build_expected(raft=replace(EXPECTED.raft, dialect="http"))
    (project / "quorumshift.toml").touch()
    expected = replace(expected, file=str(project / "quorumshift.toml"))
    state = fit().observation.value
    account = fit(
        observation=QueryResult(replace(state, cluster=report_package(state.cluster, package))),
        package_copies=read_package_copies.read(SimpleNamespace(expected=expected)),
    )
    group = diagnose_group("Raft", expected, account, find_pending_stacks(expected, account))
    return [check for check in group.checks if check.name == "package"]


def test_doctor_passes_a_current_package_and_ignores_a_server_without_one(tmp_path):
    assert [check.state for check in list_package_checks(tmp_path, CURRENT)] == [CheckState.OK]
    assert list_package_checks(tmp_path, None) == []


def test_doctor_warns_of_a_nodes_outdated_package(tmp_path):
    (check,) = list_package_checks(tmp_path, OLD)
    assert check.seen.startswith("WARNING: The Raft package on ")
    assert "`quorumshift raft vendor`" in check.seen


def test_doctor_warns_of_a_copy_whose_nodes_report_no_version(tmp_path, monkeypatch):
    write_copy_of_0_12(tmp_path)
    monkeypatch.chdir(tmp_path)
    (check,) = list_package_checks(tmp_path, None)
    assert "`quorumshift raft vendor quorumshift`" in check.seen


@pytest.mark.extended
def test_status_warns_of_a_nodes_outdated_package_and_of_the_repositorys(tmp_path, monkeypatch):
    describe_row = node_rows.NodeRow

    def list_causes():
        return [warning["cause"] for warning in cli.json(0, "status").get("warnings", ())]

    with open_shell("codedeploy", tmp_path, "") as cli:
        file = next(tmp_path.glob("*.toml"))
        file.write_text(
            re.sub(r"(?m)^dialect = .*\n", "", file.read_text()).replace(
                "[raft]", '[raft]\ndialect = "http"'
            )
        )
        assert list_causes() == []
        monkeypatch.setattr(
            node_rows, "NodeRow", lambda **row: describe_row(**row | {"package": OLD})
        )
        assert list_causes()[0].startswith("The Raft package on ")
        write_copy_of_0_12(tmp_path)
        assert list_causes()[0].startswith("The Raft package in ")
