"""Classifies the lines that a failed self-test collects."""

import pytest

from quorumshift.selftest.causes import find_likely_causes


@pytest.mark.parametrize(
    ("line", "kinds"),
    [
        ("ClientError: An error occurred (AccessDeniedException)", ["denied"]),
        ("Nothing was installed. Missing IAM permissions for you: kms:CreateKey.", ["denied"]),
        ("unable to place a task. Reason: Capacity is unavailable at this time", ["capacity"]),
        ("You've reached the limit on the number of vCPUs you can run", ["capacity"]),
        ("unable to place a task. Reason: CannotPullContainerError: timeout", ["image"]),
        ("PollDeployment: KeyError: 'detail'", ["bug"]),
        ("[ERROR] Runtime.ImportModuleError: No module named 'h2'", ["bug"]),
        ("RolledBack: TasksDoNotStart: EssentialContainerExited", []),
        ("PollDeployment: Transient: ReadTimeoutError", []),
    ],
)
def test_a_line_points_to_its_own_cause_only(line, kinds):
    assert [cause.kind for cause in find_likely_causes(["", line])] == kinds
