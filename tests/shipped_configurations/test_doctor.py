"""Tests that the configurations that we ship pass ``doctor``, before and after installation.

They come from the repository, from ``init --server`` and from the manual. A file that adopts an
existing ECS service is left out, because ``doctor`` then checks the user's own service.
"""

import contextlib
import json
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
import tomli_w

from quorumshift import registry, starter
from quorumshift.config import load
from quorumshift.config.reading import override
from quorumshift.domain.errors import InvalidRequest
from quorumshift_rehearsal.database.authority import ca_file
from quorumshift_rehearsal.greenfield import build_greenfield_overrides, build_plain_http_overrides

ROOT = Path(__file__).parents[2]
ROOT_FILE = "quorumshift.toml"
NEEDS_A_SERVER = re.compile(r"Raft/.*|service/steady|traffic/healthy targets")
"""The checks that fail because the tasks here run no server. The rehearsals cover them."""


def find_texts() -> Iterator[tuple[str, str]]:
    """Yield the name and text of everything that may be a complete configuration."""
    for file in (ROOT / ROOT_FILE, *sorted(ROOT.glob("examples/**/quorumshift.toml"))):
        yield file.relative_to(ROOT).as_posix(), file.read_text(encoding="utf-8")
    for server in starter.list_servers():
        for engine in registry.list_engines():
            with contextlib.suppress(InvalidRequest):  # the server has no starter for this engine
                files = starter.build_files(server, "orders", engine)
                yield f"init-{server}-{engine}", files[starter.CONFIGURATION].decode()
    for page in sorted((ROOT / "README.md", *ROOT.glob("docs/**/*.md"))):
        blocks = re.findall(r"^```toml\n(.*?)^```", page.read_text(encoding="utf-8"), re.M | re.S)
        for number, block in enumerate(blocks, 1):
            yield f"{page.relative_to(ROOT).as_posix()}-{number}", block


def creates_a_service(text: str) -> bool:
    if not re.search(r"^\[service\]", text, re.M):
        return False
    tables = tomllib.loads(text)
    return "name" in tables["service"] and not tables.get("adopt", {}).get("service")


SHIPPED = {name: text for name, text in find_texts() if creates_a_service(text)}


def write_for_simulated_account(text: str, file: Path) -> None:
    """Write the configuration, replacing only the values that refer to the user's own resources."""
    file.write_text(text.replace("_OWNER_/_REPOSITORY_", "owner/name"), encoding="utf-8")
    configuration = load(file)
    changes = build_greenfield_overrides(configuration)
    if configuration.load_balancer.certificate:
        changes |= build_plain_http_overrides(configuration)
    if configuration.database.secret:
        changes["database.ca_file"] = str(ca_file())
    tables = tomllib.loads(file.read_text(encoding="utf-8"))
    override(tables, changes)
    file.write_text(tomli_w.dumps(tables), encoding="utf-8")


def install_and_run_doctor(text: str, folder: Path) -> dict[str, dict[str, str]]:
    """Return the failed checks ``before`` and ``after`` installation."""
    file = folder / "quorumshift.toml"
    write_for_simulated_account(text, file)
    command = [sys.executable, "-m", "tests.shipped_configurations.installation", str(file)]
    process = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert process.returncode == 0, process.stderr
    failures = json.loads(process.stdout)
    failures["after"] = {
        name: message
        for name, message in failures["after"].items()
        if not NEEDS_A_SERVER.fullmatch(name) and "has no healthy target" not in message
    }
    return failures


@pytest.mark.guard
def test_configurations_are_found_in_every_source():
    assert {ROOT_FILE, "examples/http/openraft/quorumshift.toml", "init-nats-rolling"} <= {*SHIPPED}
    assert any(name.startswith("docs/") for name in SHIPPED)


@pytest.mark.slow
@pytest.mark.parametrize("name", SHIPPED)
def test_a_shipped_configuration_passes_doctor(name, tmp_path):
    assert install_and_run_doctor(SHIPPED[name], tmp_path) == {"before": {}, "after": {}}


@pytest.mark.slow
def test_the_root_configuration_fails_without_its_on_demand_base(tmp_path):
    text = re.sub(r"^on_demand_base.*", "", SHIPPED[ROOT_FILE], flags=re.M)
    failures = install_and_run_doctor(text, tmp_path)
    assert [*failures["before"], *failures["after"]] == ["configuration/Spot", "voters/Spot"]
