"""Compares the output of a pipeline's ``status`` in each situation with ``frozen_status/``.

Scripts rely on which JSON keys are present, which a schema can't check. After changing the output
on purpose, run ``python -m tests.cli.test_frozen_status`` and review the difference.
"""

import tempfile
from pathlib import Path

import pytest

from tests.cli.simulated import on_call as scenarios
from tests.cli.simulated.frozen_status import lose_quorum, record, record_situations
from tests.cli.simulated.shell import open_shell

FROZEN = Path(__file__).with_name("frozen_status") / "blue-green.txt"


def show_blue_green(folder):
    with open_shell("codedeploy", folder, "") as cli:
        cli.world.aws.source.tags.update(v2=scenarios.V2)
        yield record(cli, "idle")
        cli.run(0, "deploy --image v2 --no-wait")
        cli.until(lambda: cli.world.service.production.get("green") == 50)
        yield record(cli, "shifting traffic")
        cli.until_ended()
        lose_quorum(cli)
        cli.world.service.lead({"blue": 100})
        yield record(cli, "no quorum, and misrouted")


@pytest.mark.extended
def test_status_prints_what_is_frozen(tmp_path):
    assert record_situations(show_blue_green, tmp_path) == FROZEN.read_text("utf-8")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        FROZEN.write_text(record_situations(show_blue_green, Path(folder)), "utf-8")
