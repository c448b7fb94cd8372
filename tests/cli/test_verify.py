"""Tests that ``verify`` compares the members' data, using the real Observe function."""

import io
import json

import pytest

import tasks.wiring
from quorumshift.adapters.aws.account import Account
from quorumshift.cli.main import main
from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.replica_consistency import Reading, compare_readings
from tasks import observe
from tests.config.files import PLAIN_HTTP_TOML
from tests.crash.calls import FaultyRaft


@pytest.mark.parametrize(
    ("hashes", "code", "said"),
    [
        ("xxx", 0, "Data matches on 3 members (compared their hashes)"),
        ("xxy", 4, "The data on 10.0.0.3 differs"),  # the third member's address
    ],
)
def test_verify_fails_only_if_the_members_data_hashes_differ(
    world, monkeypatch, tmp_path, capsys, hashes, code, said
):
    """Each letter in ``hashes`` is one member's hash."""

    def invoke(FunctionName, Payload):
        answer = observe.handler(json.loads(Payload), None)
        return {"Payload": io.BytesIO(json.dumps(answer).encode())}

    def compared(_, addresses):
        values = dict(zip(addresses, hashes, strict=True))
        return compare_readings("their hashes", [Reading("the keys", values)])

    file = tmp_path / "quorumshift.toml"
    file.write_text(f'[service]\nname = "sample"\n{PLAIN_HTTP_TOML}')
    world.answer("lambda.invoke", invoke)
    monkeypatch.setattr(Account, "client", lambda _, name, *more: tasks.wiring.client(name))
    monkeypatch.setattr(FaultyRaft, "compare", compared, raising=False)
    monkeypatch.setattr(FaultyRaft, "abilities", {Ability.COMPARE})
    assert main(["verify", "--config", str(file)]) == code
    assert said in " ".join(capsys.readouterr().out.split())
