"""Tests a blue/green service's copy of the GitHub action, when it's used for a guarded service."""

import pytest

from quorumshift.config import choices
from tests.cli.action.simulated_jobs import GUARD, open_pipeline


@pytest.mark.extended
def test_a_copy_without_the_guard_says_that_the_deployment_continues(tmp_path, monkeypatch):
    with open_pipeline(GUARD, tmp_path) as pipeline:
        # The simulated Lambda functions share this process, and need the rest of the guard.
        monkeypatch.setattr(choices, "is_included", lambda module: ".report." not in module)
        step = pipeline.step(1, image=pipeline.push())
    (error,) = step.list_annotations("error")
    assert step.code == 1
    assert "run `quorumshift install" in error
    assert "The deployment is still running" in error
