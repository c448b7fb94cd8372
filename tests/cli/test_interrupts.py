"""Tests signals that arrive while the CLI is still importing its modules."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

_SIGNAL_ON_IMPORT_SCRIPT = """
import os, signal, sys
signal.signal({number}, signal.SIG_DFL)  # whoever runs the tests may ignore it
from quorumshift.cli import entry

class Strike:
    def find_spec(self, name, path=None, target=None):
        if name == {module!r}:
            os.kill(os.getpid(), {number})

sys.meta_path.insert(0, Strike())
sys.argv = ["quorumshift", *{arguments!r}]
sys.exit(entry.main())
"""


@pytest.mark.parametrize("number", [2, 15, 1])
@pytest.mark.parametrize(
    ("module", "arguments"),
    [
        ("quorumshift.cli.main", ("rehearse",)),
        ("quorumshift.cli.commands.status", ("status",)),
        ("quorumshift_rehearsal.run", ("rehearse",)),
        ("awsstage.server", ("rehearse", "--baseline")),
        ("quorumshift.adapters.aws.account", ("doctor",)),
    ],
)
def test_a_signal_during_an_import_prints_one_line_and_exits_with_130(
    number: int, module: str, arguments: tuple[str, ...]
) -> None:
    """The signals are SIGINT (2), SIGTERM (15) and SIGHUP (1)."""
    code = _SIGNAL_ON_IMPORT_SCRIPT.format(module=module, number=number, arguments=arguments)
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert run.returncode == 130, run.stderr
    assert run.stderr == "quorumshift: interrupted before the command started\n"
    assert run.stdout == ""
