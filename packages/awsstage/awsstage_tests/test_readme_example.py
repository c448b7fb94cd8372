"""Tests the example in awsstage's README by running it as a separate program."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

README = Path(__file__).parents[1] / "README.md"


def test_the_example_of_the_readme_runs() -> None:
    (example,) = re.findall(r"```python\n(.*?)```", README.read_text(encoding="utf-8"), re.DOTALL)
    ran = subprocess.run(
        [sys.executable, "-c", example], capture_output=True, text=True, check=False
    )
    assert ran.returncode == 0, ran.stderr
    # The example's second line has the image that it pushed, and the API calls that it made.
    endpoint, image = ran.stdout.splitlines()
    assert endpoint.startswith("http://127.")
    assert re.search(r"/sample@sha256:[0-9a-f]{64} \[.*'CreateCluster'.*'PutImage'", image)
