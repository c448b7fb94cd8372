"""``init`` reads the tasks' CPU architecture, and ``doctor`` compares it with CodeBuild's."""

from dataclasses import replace
from unittest import mock

import pytest

from quorumshift.doctor.checks import WARNING, CheckState, QueryResult
from quorumshift.doctor.images import read_project
from quorumshift.domain.ecs.task_definitions import parse_definition
from tests.adapters.aws.api import Api, build_environment
from tests.doctor.accounts import DEFINITION, EXPECTED, TASK_SET
from tests.doctor.broken_accounts import override_service
from tests.doctor.golden_files import build_case, run_check_group

ARM, X86 = "ARM_CONTAINER", "LINUX_CONTAINER"


def run_architecture_check(tasks, configured, machine, adopted=True, installed=None, **facts):
    """Return the result of ``doctor``'s architecture check.

    ``tasks``: the task definition's architecture, or empty if it has none (x86 on Fargate).
    ``configured``: ``service.architecture`` in quorumshift.toml.
    ``machine``: the CodeBuild project's environment type.
    ``installed``: the stack's current configuration, which ``install`` is about to update.
    """
    environment = build_environment([]) | {"type": machine}
    project = {"source": {"type": "GITHUB"}, "environment": environment}
    api = Api("codebuild", batch_get_projects={"projects": [project]})
    facts["project"] = read_project.read(mock.Mock(return_value=api, expected=EXPECTED))
    described = {"runtimePlatform": {"cpuArchitecture": tasks}} if tasks else {}
    architecture = parse_definition({"containerDefinitions": [], **described}).architecture
    facts["definition"] = QueryResult(replace(DEFINITION, architecture=architecture))
    expected, account = build_case(
        facts, service={"architecture": configured}, adopt={"service": adopted}
    )
    return run_check_group("build", replace(expected, installed=installed), account).checks[-1]


@pytest.mark.parametrize(
    ("tasks", "configured", "machine", "state"),
    [
        ("ARM64", "arm64", ARM, CheckState.OK),
        ("ARM64", "x86_64", X86, CheckState.FAIL),
        ("ARM64", "arm64", X86, CheckState.FAIL),
        ("", "x86_64", X86, CheckState.OK),
        ("", "arm64", ARM, CheckState.FAIL),
    ],
)
def test_the_fargate_architecture_must_match_the_configuration_and_codebuild(
    tasks, configured, machine, state
):
    assert run_architecture_check(tasks, configured, machine).state is state


def test_a_wrong_codebuild_architecture_passes_if_install_is_about_to_correct_it():
    assert (
        run_architecture_check("ARM64", "arm64", X86, installed=EXPECTED.configuration).state
        is CheckState.OK
    )


def test_moving_a_created_service_to_arm_is_only_a_warning():
    assert run_architecture_check("", "arm64", ARM, adopted=False).seen.startswith(WARNING)


def test_ec2_tasks_without_a_platform_get_a_warning():
    # No Fargate capacity provider means that the tasks run on EC2.
    on_ec2 = override_service(capacity=(), sets=(replace(TASK_SET, capacity=()),))
    assert "has no runtimePlatform" in run_architecture_check("", "x86_64", X86, **on_ec2).seen
