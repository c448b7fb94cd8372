"""Tests that ``rehearse`` rejects bad usage with one message and exit code 2, before it starts."""

from pathlib import Path

import pytest

from quorumshift.cli.main import main
from quorumshift_rehearsal.samples import ETCD

pytestmark = pytest.mark.extended


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (["--nodes", "2"], "fewer than 3 nodes can't tolerate a failure; use 3, 5, 7 or 9"),
        (["--nodes", "4"], "an even number of nodes adds no fault tolerance"),
        (["--nodes", "11"], "more than 9 nodes has slow writes"),
        (["--nodes", "three"], "'three' is not a whole number"),
        (["--rate", "0"], "out of range; use 1 to 500"),
        (["--writes", "0"], "0 percent is out of range; use 1 to 100"),
        (["--speed", "0"], "out of range; use 1 to 120"),
        (["--speed", "nan"], "out of range"),
        (["--fault", "earthquake"], "bad-image"),  # the error lists the valid choices
        (
            ["--baseline", "--fault", "bad-image"],
            "can't be combined with --fault, --start, --keep or --web",
        ),
        (["--baseline", "--web"], "can't be combined with --fault, --start, --keep or --web"),
        (["--baseline", "--keep"], "can't be combined with --fault, --start, --keep or --web"),
        (
            ["--baseline", "--start", "schedule"],
            "can't be combined with --fault, --start, --keep or --web",
        ),
        (["--baseline", "--build"], "can't be combined with --build"),
        (["--between", "scaleout"], "did you mean scale-out?"),
        (["--between", "scale-in", "--nodes", "5"], "can't be combined with --nodes"),
        (["--between", "scale-in", "--fault", "stop"], "can't be combined with --fault"),
        (["--between", "all-lost-restore"], "--between all-lost-restore requires --service etcd"),
        (["--between", "scale-in", "--baseline"], "can't be combined with --baseline"),
        (
            ["--engine", "codedeploy-to-ecs", "--baseline"],
            "deploys twice, so it can't be combined with --between",
        ),
        (["--start", "cron"], "'schedule'"),  # a valid choice
        (
            ["--start", "schedule", "--fault", "slow-green"],
            "slow-green can't be combined with --start schedule",
        ),
        (
            ["--start", "schedule", "--contract", "migration"],
            "migration can't be combined with --start schedule",
        ),
        (["--start", "schedule", "--build"], "build can't be combined with --start schedule"),
        (["--outputt", "json"], "--outputt"),
        (["--config", "/nowhere/quorumshift.toml"], "/nowhere/quorumshift.toml"),
        (["--service", "zab"], "snaketron"),  # a valid choice
        (["--service", "etcd", "--config", "x.toml"], "not allowed with argument --service"),
        (["--service", "etcd", "--contract", "legacy"], "doesn't support --contract"),
        (["--service", "etcd", "--players", "10"], "the etcd sample doesn't support --players"),
        (["--contract", "modern"], "choose one of extended, legacy, migration"),
        (["--players", "1001"], "out of range; use 0 to 1000"),
    ],
)
def test_bad_usage_gets_one_line_and_exit_code_2(
    arguments: list[str], says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    try:
        code = main(["rehearse", *arguments])
    except SystemExit as exit:
        code = int(str(exit.code))
    spoken = capsys.readouterr()
    assert code == 2
    assert spoken.out == ""
    assert says in spoken.err
    assert len(spoken.err.strip().splitlines()) == 1


def test_rehearse_uses_the_quorumshift_toml_in_the_current_folder_if_there_is_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The usage errors reveal which service was chosen: the default sample supports ``--players``,
    and etcd doesn't."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("QUORUMSHIFT_CONFIG", raising=False)
    assert main(["rehearse", "--players", "10", "--start", "schedule", "--build"]) == 2
    assert "--build can't be combined with --start schedule" in capsys.readouterr().err
    (tmp_path / "quorumshift.toml").write_text(ETCD.configuration.read_text())
    assert main(["rehearse", "--players", "10"]) == 2
    assert "the etcd sample doesn't support --players" in capsys.readouterr().err


def test_a_configuration_error_reports_the_line_the_key_and_the_allowed_range(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = ETCD.configuration.read_text()
    broken = tmp_path / "quorumshift.toml"
    lines = [
        "port = 70000" if line.startswith("port") and at < 20 else line
        for at, line in enumerate(text.splitlines())
    ]
    broken.write_text("\n".join(lines))
    where = next(at for at, line in enumerate(lines, 1) if line == "port = 70000")
    assert main(["rehearse", "--config", str(broken)]) == 2
    spoken = capsys.readouterr().err
    assert f"{broken}:{where}" in spoken or f"line {where}" in spoken
    assert "port" in spoken
    assert "65,535" in spoken
