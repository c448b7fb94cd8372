"""What the workflows run, and what they wait for."""

import shutil

from tests.config.files import ROOT
from tests.github.push_inputs import inputs_of_a_push, jobs
from tests.parts.table import PARTS
from tests.python_versions import MINORS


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


def test_a_push_is_built_only_if_the_configuration_has_a_build(tmp_path):
    shutil.copy(ROOT / "tests/testdata/rolling.toml", tmp_path / "quorumshift.toml")
    config = {"config": "quorumshift.toml"}
    assert inputs_of_a_push(tmp_path, "0a1b2c3") == config | {"image": "0a1b2c3"}
    (tmp_path / "task-definition.json").touch()
    of_file = {"task-definition": "task-definition.json", "every-node": "true"}
    assert inputs_of_a_push(tmp_path, "0a1b2c3") == config | of_file | {"image": "0a1b2c3"}
    assert inputs_of_a_push(ROOT, "0a1b2c3") == config | {"source": "a/b@0a1b2c3"}
