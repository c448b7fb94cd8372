"""Tests parsing of the command-line options that take a duration."""

import pytest

from quorumshift.cli.main import build_parser

pytestmark = pytest.mark.extended

OPTIONS = {
    "unlock --for": "seconds",
    "wait true --timeout": "timeout",
    **{f"{verb} --timeout": "timeout" for verb in ("watch", "deploy", "rollback", "resume")},
    "raft check 127.0.0.1 --patience": "patience",
}
"""Command line that ends in a duration option → the attribute that receives the seconds."""


def parse_duration_option(text, option="unlock --for"):
    *words, name = option.split()
    return getattr(build_parser(words[0]).parse_args([*words, f"{name}={text}"]), OPTIONS[option])


@pytest.mark.parametrize("option", OPTIONS)
def test_a_bare_number_after_hours_means_minutes_in_every_duration_option(option):
    assert parse_duration_option("1h30", option) == 5400


@pytest.mark.parametrize(
    ("text", "seconds"),
    [
        *((text, 90) for text in ("90", "90s", "1m30", " 90 seconds ", "1.5m")),
        *((text, 5400) for text in ("1h30m", "1h 30m", "90min", "1.5H", "1 hour 30 minutes")),
        ("1h30s", 3630),
        ("1h0m30", 3630),
        ("1.1h", 3960),
        ("1d12", 129600),  # a bare number takes the next smaller unit: 12 hours
    ],
)
def test_common_duration_formats_are_parsed_to_seconds(text, seconds):
    assert parse_duration_option(text) == seconds


@pytest.mark.parametrize(
    "text", ["", "0", "-5m", "1:30", "1,5h", "1 30", "30m1h", "1h1h", "5s3", "500ms", "1month", "h"]
)
def test_an_invalid_or_ambiguous_duration_is_rejected(text, capsys):
    with pytest.raises(SystemExit, match="2"):
        parse_duration_option(text)
    assert (
        f"--for: {text!r} is not a valid duration; use a value such as 90s"
        in capsys.readouterr().err
    )


def test_the_patience_option_accepts_zero_and_fractions_but_not_nan_or_negatives():
    option = "raft check 127.0.0.1 --patience"
    assert [parse_duration_option(text, option) for text in ("0", "0.5")] == [0, 0.5]
    for text in ("nan", "-1"):
        with pytest.raises(SystemExit, match="2"):
            parse_duration_option(text, option)
