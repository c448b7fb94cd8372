"""Tests that ``plan`` and the ``deploy`` preview warn about the risk of ECS's bake time."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.cli.main import main
from quorumshift.domain.serialization import to_json
from quorumshift.report.render.preview import format_preview_page
from quorumshift_rehearsal.samples import ETCD
from tests.domain.strategies import fleet
from tests.rehearsal.quick_config import write_quick_config
from tests.report.sample_results import PREVIEW

BAKE_WARNING = "for 7 min after the handover"


def write_configuration(folder: Path, extra_keys: str = "") -> str:
    """Write a configuration with a seven-minute bake, and return its path."""
    keys = f'[deployment]\nengine = "ecs"\nbake_minutes = 7\n{extra_keys}'
    return str(write_quick_config(ETCD, folder, {"[deployment]\n": keys}))


@pytest.mark.parametrize("more", ["", "irreversible = true\n"])
def test_plan_warns_about_the_bake_time_unless_deployments_are_irreversible(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], more: str
) -> None:
    observation_file = tmp_path / "seen.json"
    observation_file.write_text(json.dumps(to_json(fleet(3, 3))))  # three blue, three green
    main(
        [
            "plan",
            "--config",
            write_configuration(tmp_path, more),
            "--observation",
            str(observation_file),
        ]
    )
    assert (BAKE_WARNING in capsys.readouterr().out) is (not more)


def test_the_preview_warns_of_the_bake_and_adds_it_to_blues_lifetime_unless_irreversible() -> None:
    baked = replace(PREVIEW, termination_minutes=5, bake_minutes=7)
    assert BAKE_WARNING in format_preview_page(baked)
    assert "stops 12 min after" in format_preview_page(baked)
    final = format_preview_page(replace(baked, irreversible=True))
    assert "bake_minutes" not in final  # the warning mentions this key
    assert "stops 5 min after" in final
