"""``quorumshift synth --format terraform``. tests/clients/test_opentofu.py applies the module."""

import json
import re

import pytest

from infra.terraform import write_module
from quorumshift.cli.main import main
from tests.infra.template import stacks
from tests.synthesized import ADOPT, ETCD, ROLLING, synthesized

ADOPTED = ROLLING.read_text()
NEW = ADOPTED.partition("[cluster]")[0]


def test_the_template_is_the_cdks_with_the_modules_bucket(tmp_path):
    assets = tmp_path / "assets"
    assets.mkdir()
    (assets / "of-the-last-release.zip").touch()
    write_module(synthesized(ROLLING), tmp_path)
    text = (tmp_path / "main.tf").read_text()
    ((name, key),) = re.findall(r'name += "(.+)"\n +template_url = ".+/(.+)"', text)
    ours = (assets / key).read_text()
    assert not re.search("hnb659fds|BootstrapVersion", ours)
    bucket = '{"Fn::Sub":"cdk-hnb659fds-assets-${AWS::AccountId}-${AWS::Region}"}'
    restored = json.loads(ours.replace('{"Ref":"AssetBucket"}', bucket))
    assert restored["Resources"] == stacks(synthesized(ROLLING))[name]["Resources"]
    uploaded = set(re.findall(r'^    "(.+)",$', text, re.M))
    named = {key, *re.findall(r'"S3Key":"(.+?)"', ours)}
    assert named == uploaded == {file.name for file in assets.iterdir()}


@pytest.mark.extended
@pytest.mark.parametrize(
    ("text", "more", "says"),
    [
        (ADOPT.read_text(), [], 'deployment.engine is "codedeploy"'),
        (NEW, [], "adopt.service is not set"),
        (ADOPTED, ["--config", str(ETCD)], "--config is given 2 times"),
        (ADOPTED, ["--output", "."], "is not a module that this command wrote"),
        (ADOPTED, ["--output", ".."], "is not a module that this command wrote"),
        (ADOPTED, ["--output", "main.tf"], "is not a module that this command wrote"),
    ],
    ids=["blue-green", "not-adopted", "two-files", "root-module", "other-files", "a-file"],
)
def test_what_cannot_be_served_is_refused(text, more, says, tmp_path, monkeypatch, capfd):
    monkeypatch.chdir(tmp_path)
    own = {"quorumshift.toml": text, "main.tf": "# the team's own\n"}
    for name, content in own.items():
        (tmp_path / name).write_text(content)
    assert main(["synth", "--format", "terraform", "--config", "quorumshift.toml", *more]) == 2
    (line,) = capfd.readouterr().err.splitlines()
    assert says in line
    assert {file.name: file.read_text() for file in tmp_path.iterdir()} == own
