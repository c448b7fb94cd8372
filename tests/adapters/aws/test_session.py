"""Which region and which credentials a command uses."""

from __future__ import annotations

import hashlib
import json

import pytest

from quorumshift.adapters.aws.account import Account
from quorumshift.config import load
from quorumshift.domain.errors import ObservationFailed
from quorumshift_rehearsal.samples import ETCD

NAMES = load(ETCD.configuration).names
SESSION = "arn:aws:iam::123456789012:user/ada"


@pytest.fixture(autouse=True)
def profile(tmp_path, monkeypatch):
    (tmp_path / "config").write_text(
        f"[profile p]\nregion = sa-east-1\nlogin_session = {SESSION}\n"
    )
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_LOGIN_CACHE_DIRECTORY", str(tmp_path))
    token = {"accessKeyId": "ADA", "secretAccessKey": "s", "sessionToken": "t", "accountId": "1"}
    token["expiresAt"] = "2999-01-01T00:00:00Z"
    cached = tmp_path / f"{hashlib.sha256(SESSION.encode()).hexdigest()}.json"
    rest = dict.fromkeys(("refreshToken", "dpopKey", "clientId"), "x")
    cached.write_text(json.dumps({"accessToken": token, **rest}))
    return cached


@pytest.mark.parametrize(
    ("option", "region", "default", "used"),
    [
        ("us-west-2", "eu-west-1", "eu-north-1", "us-west-2"),
        (None, "eu-west-1", "eu-north-1", "eu-west-1"),
        (None, "", "eu-north-1", "eu-north-1"),
        (None, "", "", "sa-east-1"),
    ],
)
def test_the_order_of_regions(monkeypatch, option, region, default, used):
    monkeypatch.setenv("AWS_REGION", region)
    monkeypatch.setenv("AWS_DEFAULT_REGION", default)
    account = Account(NAMES, option, "p")
    assert account.region == account.client("ecs").meta.region_name == used


def test_a_profile_of_aws_login_signs_requests():
    sts = Account(NAMES, None, "p").client("sts")
    assert "ADA" in sts.generate_presigned_url(ClientMethod="get_caller_identity")


def test_a_login_that_is_gone_names_the_command(profile):
    profile.unlink()
    with pytest.raises(ObservationFailed, match="run `aws login` again"):
        Account(NAMES, None, "p").client("sts")


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_profile_that_windows_saved_is_explained(tmp_path, encoding):
    (tmp_path / "config").write_text("[profile p]\nregion = sa-east-1\n", encoding)
    with pytest.raises(ObservationFailed, match="byte-order mark"):
        Account(NAMES, None, "p").client("ecs")
