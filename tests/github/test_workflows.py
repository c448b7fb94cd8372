"""What the workflows run, and what they wait for."""

import yaml

from tests.config.files import ROOT
from tests.parts.table import PARTS
from tests.test_pythons import MINORS


def jobs(workflow):
    return yaml.safe_load((ROOT / f".github/workflows/{workflow}.yml").read_text())["jobs"]


def test_each_part_has_a_job_with_the_history():
    job = jobs("parts")["part"]
    assert job["strategy"]["matrix"]["part"] == list(PARTS)
    assert job["steps"][0]["with"]["fetch-depth"] == 0


def test_the_parts_run_each_night_and_before_the_wheels_of_a_tag():
    wheels = jobs("release")["wheels"]
    for job in (jobs("nightly")["parts"], jobs("release")[wheels["needs"]]):
        assert job["uses"] == "./.github/workflows/parts.yml"
    assert "if" not in wheels


def test_the_gate_runs_on_the_oldest_and_the_newest_python():
    pythons = jobs("ci")["test"]["strategy"]["matrix"]["python"]
    assert pythons == [f"3.{MINORS[0]}", f"3.{MINORS[-1]}"]
