"""Tests ``quorumshift doctor`` without access to an AWS account. In its JSON, ``ng`` means FAIL."""

import json
from pathlib import Path

import pytest

from quorumshift.cli.main import main


@pytest.fixture(autouse=True)
def nobody(monkeypatch: pytest.MonkeyPatch) -> None:
    """Remove every source of AWS credentials."""
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_ENDPOINT_URL"):
        monkeypatch.delenv(name, raising=False)
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
        monkeypatch.setenv(name, "/nowhere")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--region", "us-east-1"], "Unable to locate credentials"),
        (["--region", "us-east-1", "--profile", "nobody"], "nobody"),
        ([], "--region"),
    ],
)
def test_without_credentials_or_a_region_the_identity_check_fails_and_the_rest_skip(
    arguments: list[str],
    says: str,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    for name in ("AWS_REGION", "AWS_DEFAULT_REGION"):
        monkeypatch.delenv(name, raising=False)
    assert main(["doctor", "--output", "json", *arguments]) == 4  # a check failed
    # The first group checks the configuration file, which doesn't need AWS.
    _, account, *rest = json.loads(capsys.readouterr().out)["groups"]
    (identity_check,) = account["checks"]
    assert identity_check["state"] == "ng"
    assert says in identity_check["seen"]
    assert "--profile" in identity_check["fix"]
    assert {group["state"] for group in rest} == {"skip"}


def test_an_invalid_configuration_exits_with_2_and_reports_the_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    broken = tmp_path / "quorumshift.toml"
    broken.write_text('[service]\nname = "app"\nport = 70000\n')
    assert main(["doctor", "--config", str(broken)]) == 2
    output = capsys.readouterr()
    assert output.out == ""
    assert f"{broken}:3" in output.err
