"""Tests the script from ``quorumshift complete bash`` in a real bash."""

import subprocess
from pathlib import Path

import pytest

from quorumshift.cli.main import COMMANDS, main

PRINT_COMPLETIONS_SCRIPT = r"""
source "$1"; shift
words=("$@")
COMP_WORDS=("${words[@]}") COMP_CWORD=$((${#words[@]} - 1)) COMPREPLY=()
function=$(complete -p quorumshift | sed 's/.*-F \([^ ]*\).*/\1/')
"$function" quorumshift "${words[-1]}" "${words[-2]}"
printf '%s\n' "${COMPREPLY[@]}"
"""


@pytest.fixture(scope="module")
def script(tmp_path_factory: pytest.TempPathFactory) -> Path:
    file = tmp_path_factory.mktemp("shell") / "quorumshift"
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr("quorumshift.cli.commands.tooling.print_result", file.write_text)
        assert main(["complete", "bash"]) == 0
    return file


@pytest.mark.parametrize(
    ("typed", "found"),
    [
        ([""], {"deploy", "raft", "status"}),
        (["de"], {"deploy"}),
        (["deploy", "--override"], {"--override-freeze"}),
        (["doctor", "--output", ""], {"text", "json"}),
    ],
)
def test_bash_completes_commands_options_and_option_values(
    script: Path, typed: list[str], found: set[str]
) -> None:
    command = ["bash", "-c", PRINT_COMPLETIONS_SCRIPT, "bash", str(script), "quorumshift", *typed]
    process = subprocess.run(command, capture_output=True, text=True, check=True)
    completions = set(process.stdout.split())
    assert found <= completions
    assert typed != [""] or completions >= set(COMMANDS)
