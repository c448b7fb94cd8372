"""Tests how a failed self-test infers the likely cause from log lines."""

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
        # Expected of the bad version.
        ("RolledBack: TasksDoNotStart: EssentialContainerExited", []),
        ("PollDeployment: Transient: ReadTimeoutError", []),  # retried, so not a bug
    ],
)
def test_each_log_line_is_classified_as_its_expected_cause_or_none(line, kinds):
    assert [cause.kind for cause in find_likely_causes(["", line])] == kinds
