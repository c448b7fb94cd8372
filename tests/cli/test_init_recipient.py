"""``init`` takes the address for alerts from ``--email``, or asks for it in a terminal."""

import io

import pytest

from quorumshift.cli import questions
from quorumshift.cli.main import main
from quorumshift.config import load

ADDRESS = "on-call@example.com"


@pytest.fixture
def file(tmp_path):
    return tmp_path / "quorumshift.toml"


def init(file, *options):
    return main(["init", "--name", "orders", "--config", str(file), *options])


def type_in_terminal(monkeypatch, text):
    monkeypatch.setattr(questions, "has_terminal", lambda: True)
    monkeypatch.setattr("sys.stdin", io.StringIO(text))


@pytest.mark.parametrize(
    "options", ["", "--server etcd", pytest.param("--server rabbitmq", marks=pytest.mark.guard)]
)
def test_the_option_sets_the_recipient_without_a_prompt(file, monkeypatch, capsys, options):
    type_in_terminal(monkeypatch, "")
    assert init(file, "--email", ADDRESS, *options.split()) == 0
    assert "Email address" not in capsys.readouterr().err
    assert load(file).notifications.email == ADDRESS


@pytest.mark.parametrize("address", ["on-call", "a@example.com,b", "Ada <ada@example.com>"])
def test_an_invalid_address_is_rejected_before_anything_is_written(file, capsys, address):
    assert init(file, "--email", address) == 2
    assert "is not a single email address" in capsys.readouterr().err
    assert not file.exists()


@pytest.mark.parametrize(
    ("typed", "expected"), [(f"on-call\n {ADDRESS} \n", ADDRESS), ("\n", ""), ("", "")]
)
def test_a_terminal_is_asked_until_it_gives_an_address_or_nothing(
    file, monkeypatch, typed, expected
):
    type_in_terminal(monkeypatch, typed)
    assert init(file, "--environment", "production", "--host", "none", "--vpc", "new") == 0
    assert load(file).notifications.email == expected


def test_a_script_is_not_asked(file, capsys):
    assert init(file) == 0
    assert "Email address" not in capsys.readouterr().err
    assert load(file).notifications.email == ""
