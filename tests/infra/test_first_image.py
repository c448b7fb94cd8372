"""Tests the temporary stack that builds the first image, as ``install`` deploys it."""

import json
import subprocess
import sys

import pytest

from quorumshift.install.assembly import BUCKET, FIRST_IMAGE_SOURCE, stacks_of
from tests.infra.template import Template
from tests.synthesized import ACCOUNT_RESTRICTIONS, ETCD, ROOT

KEY = "arn:aws:kms:us-east-1:123456789012:key/11111111-2222-3333-4444-555555555555"


@pytest.mark.slow
def test_the_stack_has_the_build_settings_and_reads_only_its_own_upload(tmp_path):
    overrides = ACCOUNT_RESTRICTIONS | {"environment.upload_key": KEY, "environment.name": "prod"}
    options = ["--config", ETCD, "--output", tmp_path, "--overrides", json.dumps(overrides)]
    subprocess.run(
        [sys.executable, "-m", "infra", "--first-image=a", *options], cwd=ROOT, check=True
    )
    (stack,) = (stack for stack in stacks_of(tmp_path) if stack.name.endswith("-first-image"))
    assert not stack.protected

    template = Template(stack.template | {"Outputs": {}})
    project, role = template.one("AWS::CodeBuild::Project"), template.one("AWS::IAM::Role")
    assert project["Source"].keys() == {"Type", "BuildSpec"}  # without GitHub's connection
    assert project["Environment"]["ComputeType"] == "BUILD_GENERAL1_MEDIUM"
    assert "team/boundary" in template.text(role["PermissionsBoundary"])
    statements = role["Policies"][0]["PolicyDocument"]["Statement"]
    (upload,) = (one["Resource"] for one in statements if one["Action"] == "s3:GetObject")
    assert upload["Fn::Join"][1][-2:] == [{"Ref": BUCKET}, f"/{FIRST_IMAGE_SOURCE}"]
    assert {"Effect": "Allow", "Action": "kms:Decrypt", "Resource": KEY} in statements

    (tmp_path / "stack.json").write_text(json.dumps(stack.template))
    cfn_lint = [sys.executable, "-c", "from cfnlint.runner import main; main()"]
    subprocess.run([*cfn_lint, tmp_path / "stack.json"], check=True)
