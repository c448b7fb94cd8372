"""Tests that the CDK app doesn't use its jsii package cache if other users could modify it."""

import os
import subprocess
import sys

import pytest

from tests.synthesized import ROLLING, ROOT


@pytest.mark.extended
@pytest.mark.parametrize(("mode", "is_cached"), [(0o700, True), (0o775, False)])
@pytest.mark.guard
def test_only_a_private_cache_is_used(mode, is_cached, tmp_path):
    cache = tmp_path / ".cache"
    cache.mkdir()
    cache.chmod(mode)
    (tmp_path / "layer" / "python").mkdir(parents=True)
    options = ["--config", ROLLING, "--output", tmp_path / "out", "--libraries", tmp_path / "layer"]
    result = subprocess.run(
        [sys.executable, "-m", "infra", *options],
        cwd=ROOT,
        env={**os.environ, "HOME": str(tmp_path)},
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stderr
    assert (cache / "aws" / "jsii").exists() == is_cached
