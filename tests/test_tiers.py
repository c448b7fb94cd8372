"""``make test`` leaves the slow tests out, but keeps one with both real ends for each seam."""

import os
import re
import subprocess
import sys

from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift.registry import ENGINES, SERVERS
from tests.config.files import ROOT

SEAMS = {"command", *SERVERS, *ENGINES, "postgres", "action", "aws-cli", "wheel", "browser"}
"""``command``: the command, the packaged functions, the state machines and a real etcd."""

LIST_SEAMS = """
import sys, pytest

class Listing:
    def pytest_collection_finish(self, session):
        for item in session.items:
            for mark in item.iter_markers("seam"):
                print("seams:", *mark.args)

sys.exit(pytest.main(sys.argv[1:], plugins=[Listing()]))
"""


def test_each_seam_has_a_test_in_the_quick_tier():
    """Only files with the marker are collected: the whole suite would take several times longer."""
    recipe = run("make", "--dry-run", "unit")
    (markers,) = re.findall(r'pytest .* -m "(.+)"', recipe)
    files = [
        file
        for folder in ("tests", "packages")
        for file in (ROOT / folder).rglob("test_*.py")
        if re.search(r"mark\.seam\b", file.read_text(encoding="utf-8"))
    ]
    listed = run(sys.executable, "-c", LIST_SEAMS, "--collect-only", "-m", markers, *files)
    assert SEAMS - set(" ".join(re.findall(r"^seams:(.*)", listed, re.M)).split()) == set()


def run(*command):
    """Its output. It inherits no variables from a ``make`` that runs this test."""
    ran = subprocess.run(
        command,
        cwd=ROOT,
        env={"PATH": os.environ["PATH"], **NO_ACCOUNT},
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    return ran.stdout
