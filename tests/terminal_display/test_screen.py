"""Tests the helper that finds display faults in the output of an 80-column terminal."""

import pytest

from tests.terminal_display.screen import ESCAPED, find_display_faults


@pytest.mark.parametrize(
    ("received", "fault"),
    [
        (r"\x1b[32mOK  \x1b[0m account", "a colour's code shows"),
        *(
            (f"stopped by {control}eve", "a control character arrives")
            for control in ("\x1b[5m", "\x1b[2J", "\x07", "\x9b", "\r", "\u202e")
        ),
        ("node-1  " * 10 + "x", "too wide"),
        ("田中  " * 14, "too wide"),  # 56 characters, but 84 columns
        (f"node-1  voter  locked  {'a' * 64}", "too wide"),
        ("fix: aws ecr create-repository\r\n  --repository-name a", "a command is broken"),
        ("next  run `quorumshift resume\r\n      --skip baking`", "a command is broken"),
    ],
)
def test_each_kind_of_display_fault_is_detected(received, fault):
    assert [found.partition(":")[0] for found in find_display_faults(received)] == [fault]


@pytest.mark.parametrize(
    "received",
    [
        "\x1b[31;1mFAIL\x1b[0m" + " abc" * 19,  # exactly 80 visible columns
        f"stopped by {ESCAPED}",
        f"revision   etcd@sha256:{'a' * 64}",
        f"    aws ecs update-service {'--option value ' * 9}",
    ],
)
def test_colours_escaped_text_and_long_unbroken_ids_or_commands_are_not_faults(received):
    assert find_display_faults(received) == []
