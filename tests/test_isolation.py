"""Tests that the quorumshift and awsstage test suites ignore the developer's AWS settings."""

import os
import subprocess
import sys

import pytest

from tests.config.files import ROOT

pytestmark = pytest.mark.extended

INNER = """
import os
import botocore.session

AT_COLLECTION = {name for name in os.environ if name.startswith("AWS_")}

def test_nothing_of_the_user_is_seen():
    assert not AT_COLLECTION & {"AWS_ENDPOINT_URL", "AWS_PROFILE", "AWS_ACCESS_KEY_ID"}
    assert os.environ["AWS_EC2_METADATA_DISABLED"] == "true"
    session = botocore.session.Session()
    assert session.available_profiles == []
    assert session.get_credentials() is None
"""


@pytest.mark.parametrize("conftest", ["tests.common_settings", "awsstage_tests.conftest"])
def test_conftest_hides_the_developers_aws_variables_and_credential_files(conftest, tmp_path):
    keys = "aws_access_key_id = a\naws_secret_access_key = b\n"
    (tmp_path / ".aws").mkdir()
    (tmp_path / ".aws" / "config").write_text("[default]\nregion = eu-west-1\n")
    (tmp_path / ".aws" / "credentials").write_text(f"[default]\n{keys}")
    (tmp_path / ".boto").write_text(f"[Credentials]\n{keys}")
    (tmp_path / "test_inner.py").write_text(INNER)
    users = {
        "HOME": str(tmp_path),
        "AWS_ENDPOINT_URL": "http://127.0.0.1:1",
        "AWS_PROFILE": "nonsense",
        "AWS_ACCESS_KEY_ID": "mine",
    }
    suites = os.pathsep.join(map(str, (ROOT, ROOT / "packages" / "awsstage")))
    ran = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", conftest, "test_inner.py"],
        cwd=tmp_path,
        env={**users, "PYTHONPATH": suites, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
