"""Tests that every valid configuration synthesizes to templates within AWS's limits.

Hypothesis generates changes to the sample files, and the tests apply those that pass validation.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, given, note, settings
from hypothesis import strategies as st

from infra.bundled_node import use_bundled_node
from quorumshift.config import checked, load
from quorumshift.config.settings import RESOURCE_FIELDS, Settings
from tests.config.generated import CHANGES, EXAMPLE_FILES, VALUES, select_valid_changes
from tests.infra.template import Template, merge_stacks
from tests.synthesized import AT_THE_LIMITS, SMALLEST, synthesized

HYPOTHESIS_OPTIONS = {"deadline": None, "suppress_health_check": list(HealthCheck)}
IGNORED_LINT_RULES = ("W", "E1029", "E1150", "E1151", "E1154")
"""The rules for warnings, ``${A}`` in a user's command, and adopted IDs, which ``doctor``
checks."""


@settings(max_examples=15, **HYPOTHESIS_OPTIONS)
@given(st.sampled_from(EXAMPLE_FILES), st.lists(CHANGES, min_size=4, max_size=4))
def test_settings_of_any_valid_configuration_round_trip_through_environment_variables(
    file, changes
):
    found = load(file, select_valid_changes(file, changes))
    assert checked(found) == found
    # Use placeholders for values that the CDK app would take from its resources.
    given = Settings.of(found, **dict.fromkeys(RESOURCE_FIELDS[:6], "x"))
    assert Settings.read(given.environment()) == given


@pytest.mark.extended
def test_the_longest_names_synthesize():
    """The topic's display name is truncated to 100 characters."""
    template = Template(merge_stacks(synthesized(SMALLEST, AT_THE_LIMITS)))
    assert template.one("AWS::SNS::Topic")["DisplayName"] == f"Deployments of {'s' * 85}"


@pytest.mark.slow
def test_any_valid_configuration_synthesizes_and_passes_cfn_lint(tmp_path):
    use_bundled_node()
    from aws_cdk import App

    from infra.stacks import LambdaPackages, add_stacks

    (tmp_path / "layer" / "python" / "cryptography").mkdir(parents=True)
    built = LambdaPackages(tmp_path, tmp_path / "layer")

    # Every key changes at once, as one synthesis takes seconds. For that reason nothing is shrunk.
    @settings(max_examples=12, phases=[Phase.generate], **HYPOTHESIS_OPTIONS)
    @given(st.sampled_from(EXAMPLE_FILES), st.fixed_dictionaries(VALUES))
    def synthesizes(file, changes):
        kept = select_valid_changes(file, list(changes.items()))
        note(f"accepted: {kept}")
        found = load(file, kept)
        app = App(outdir=tempfile.mkdtemp(dir=tmp_path), analytics_reporting=False)
        add_stacks(app, found, built.build(found))
        app.synth()

    synthesizes()
    templates = tmp_path.glob("*/*.template.json")
    command = [
        Path(sys.executable).with_name("cfn-lint"),
        "-i",
        *IGNORED_LINT_RULES,
        "-t",
        *templates,
    ]
    linted = subprocess.run(command, capture_output=True, text=True, check=False)
    assert linted.returncode == 0, linted.stdout
