"""Tests how rehearsals synthesize the CDK cloud assembly and cache it."""

import json
import os
import shutil
import threading
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import trustme

from quorumshift import bundle
from quorumshift.domain.errors import InvalidConfiguration, QuorumshiftError
from quorumshift_rehearsal import synthesis
from tests.source_files import GUARD_FOLDER, PRODUCT_FOLDERS, ROOT

pytestmark = pytest.mark.extended

CONFIG = ROOT / "examples" / "etcd" / "quorumshift.toml"
SNAKETRON = ROOT / "quorumshift.toml"


@pytest.fixture
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    return tmp_path / "quorumshift" / "assemblies"


def ignore_progress(text: str) -> None:
    pass


@pytest.fixture
def checkout(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A copy of the sources, which nobody edits while a test runs."""
    copy = tmp_path / "checkout"
    for part in PRODUCT_FOLDERS:
        shutil.copytree(ROOT / part, copy / part, ignore=shutil.ignore_patterns("__pycache__"))
    shutil.copy(ROOT / "cdk.json", copy)
    monkeypatch.setattr(synthesis, "ROOT", copy)
    monkeypatch.setattr(bundle, "find_module_path", lambda _: copy / GUARD_FOLDER)
    return copy


@pytest.mark.slow
def test_concurrent_callers_synthesize_once_without_nodejs_on_the_path(
    cache: Path, checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    monkeypatch.delenv("JSII_NODE", raising=False)
    overrides = {"service.desired_count": 5}
    messages: list[str] = []
    assemblies: list[Path] = []

    def ask() -> None:
        assemblies.append(synthesis.get_assembly(CONFIG, overrides, messages.append))

    threads = [threading.Thread(target=ask) for _ in range(2)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()

    assert len(assemblies) == 2
    assert assemblies[0] == assemblies[1]
    assert sum("synthesizing the infrastructure" in text for text in messages) == 1
    template = json.loads((assemblies[0] / "sample-service.template.json").read_text())
    (service,) = [
        resource["Properties"]
        for resource in template["Resources"].values()
        if resource["Type"] == "AWS::ECS::Service"
    ]
    assert service["DesiredCount"] == 5
    left = {entry.name for entry in cache.iterdir() if entry.suffix != ".lock"}
    assert left == {assemblies[0].name}

    messages.clear()
    manifest = (assemblies[0] / "manifest.json").stat().st_mtime_ns
    assert synthesis.get_assembly(CONFIG, overrides, messages.append) == assemblies[0]
    assert messages == []
    assert (assemblies[0] / "manifest.json").stat().st_mtime_ns == manifest


def test_cache_key_depends_on_the_configuration_and_overrides(tmp_path: Path) -> None:
    other = tmp_path / "quorumshift.toml"
    other.write_text(CONFIG.read_text() + "\n# a remark\n")
    keys = {
        synthesis.content_key(CONFIG, {}),
        synthesis.content_key(CONFIG, {"service.desired_count": 5}),
        synthesis.content_key(CONFIG, {"service.desired_count": 7}),
        synthesis.content_key(other, {}),
    }
    assert len(keys) == 4
    assert synthesis.content_key(CONFIG, {}) in keys


def test_cache_key_depends_on_the_ca_file_contents(tmp_path: Path) -> None:
    certificates = tmp_path / "authority.pem"
    overrides = {"database.ca_file": str(certificates)}
    keys = set()
    for _ in range(2):
        trustme.CA().cert_pem.write_to_path(certificates)
        keys.add(synthesis.content_key(SNAKETRON, overrides))
    assert len(keys) == 2


@pytest.mark.parametrize(
    "changed",
    [
        "cdk.json",
        "infra/stacks.py",
        "quorumshift/config/settings.py",
        "quorumshift/config/inheritance.py",
        "quorumshift/config/reading.py",
        "quorumshift/config/migration.py",
        "quorumshift/config/github_trust.py",
        "quorumshift/install/assembly.py",
        "quorumshift/domain/cluster/observation.py",
        "quorumshift/usecases/__init__.py",
        "quorumshift/adapters/__init__.py",
        "tasks/hooks/__init__.py",
        "workflows/golden/deploy.asl.json",
        *(
            pytest.param(f"{GUARD_FOLDER}/{name}", marks=pytest.mark.guard)
            for name in ("infra/stack.py", "tasks/observe.py", "workflows/golden/guard.asl.json")
        ),
    ],
)
def test_cache_key_depends_on_the_source_files(checkout: Path, changed: str) -> None:
    before = synthesis.content_key(CONFIG, {})
    (checkout / changed).write_bytes((checkout / changed).read_bytes() + b"\n")
    assert synthesis.content_key(CONFIG, {}) != before


def test_assembly_is_rebuilt_if_the_sources_change_during_synthesis(
    cache: Path, checkout: Path
) -> None:
    # What runs in place of the CDK app edits a source, once, and writes an assembly.
    (checkout / "infra" / "app.py").write_text(
        "import pathlib\n"
        "def main(arguments):\n"
        "    changed = pathlib.Path('tasks/plan.py')\n"
        "    source = changed.read_text()\n"
        "    text = 'before' if source.endswith('# changed') else 'during'\n"
        "    changed.write_text(source.removesuffix('# changed') + '# changed')\n"
        "    folder = pathlib.Path(arguments[arguments.index('--output') + 1])\n"
        "    folder.mkdir()\n"
        "    (folder / 'changed').write_text(text)\n"
    )
    found = synthesis.get_assembly(CONFIG, {}, ignore_progress)
    assert (found / "changed").read_text() == "before"
    assert found.name == synthesis.content_key(CONFIG, {})
    assert [entry.name for entry in cache.iterdir() if not entry.suffix] == [found.name]


def test_bad_configuration_is_refused_before_anything_is_started(cache: Path) -> None:
    with pytest.raises(InvalidConfiguration, match="must be 3, 5, 7 or 9"):
        synthesis.get_assembly(CONFIG, {"service.desired_count": 4}, ignore_progress)
    assert not cache.exists()


@pytest.mark.slow
def test_failing_cdk_app_reports_its_error_and_caches_nothing(
    cache: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    broken = tmp_path / "checkout"
    (broken / "infra").mkdir(parents=True)
    (broken / "infra" / "__init__.py").write_text("raise RuntimeError('no such construct')\n")
    monkeypatch.setattr(synthesis, "ROOT", broken)
    with pytest.raises(QuorumshiftError, match="no such construct"):
        synthesis.get_assembly(CONFIG, {}, ignore_progress)
    assert [entry.suffix for entry in cache.iterdir()] == [".lock"]


def test_pruning_keeps_only_the_current_and_most_recently_used_assemblies(cache: Path) -> None:
    cache.mkdir(parents=True)
    for number in range(synthesis.CACHED_ASSEMBLIES + 3):
        folder = cache / f"{number:032x}"
        folder.mkdir()
        os.utime(folder, (number + 1, number + 1))
    (cache / "synth-killed").mkdir()
    os.utime(cache / "synth-killed", (1, 1))
    newest = cache / f"{0:032x}"
    synthesis._prune(cache, {newest})
    left = {int(entry.name, 16) for entry in cache.iterdir()}
    assert left == {0, *range(3, synthesis.CACHED_ASSEMBLIES + 3)}


def test_pruning_keeps_fresh_assemblies_even_above_the_limit(cache: Path) -> None:
    """Another rehearsal may still be using them."""
    folders = [cache / f"{number:032x}" for number in range(synthesis.CACHED_ASSEMBLIES + 3)]
    for folder in folders:
        folder.mkdir(parents=True)
    synthesis._prune(cache, set())
    assert all(folder.exists() for folder in folders)


def test_concurrent_pruning_is_safe(cache: Path) -> None:
    for number in range(synthesis.CACHED_ASSEMBLIES + 500):
        folder = cache / f"{number:032x}"
        folder.mkdir(parents=True)
        os.utime(folder, (number + 1, number + 1))
    with ThreadPoolExecutor(8) as threads:
        for done in [threads.submit(synthesis._prune, cache, set()) for _ in range(8)]:
            done.result()
    assert len(list(cache.iterdir())) == synthesis.CACHED_ASSEMBLIES


@pytest.mark.parametrize(
    ("environment", "expected"),
    [
        ({"XDG_CACHE_HOME": "{tmp}/xdg", "HOME": "{tmp}/home"}, "{tmp}/xdg/quorumshift"),
        ({"XDG_CACHE_HOME": "", "HOME": "{tmp}/home"}, "{tmp}/home/.cache/quorumshift"),
        ({"XDG_CACHE_HOME": "", "HOME": "/dev/null"}, f"{ROOT}/.cache"),
    ],
)
def test_cache_folder_falls_back_from_xdg_to_home_to_the_checkout(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    environment: Mapping[str, Any],
    expected: str,
) -> None:
    for name, value in environment.items():
        monkeypatch.setenv(name, value.format(tmp=tmp_path))
    assert str(synthesis.cache_folder()) == expected.format(tmp=tmp_path)


@pytest.fixture
def app_pipe(checkout: Path) -> Path:
    """Replace the CDK app with one that writes its process ID to this pipe, which blocks it until
    the test reads the pipe. The app then hangs if the checkout has a file named ``hang``."""
    os.mkfifo(checkout / "pipe")
    (checkout / "infra" / "app.py").write_text(
        "import os, pathlib, signal\n"
        "def main(arguments):\n"
        "    os.mkdir(arguments[arguments.index('--output') + 1])\n"
        "    pathlib.Path('pipe').write_text(str(os.getpid()))\n"
        "    if os.path.exists('hang'):\n"
        "        signal.pause()\n"
    )
    return checkout / "pipe"


def test_callback_runs_during_synthesis_and_is_skipped_on_a_cache_hit(cache, app_pipe) -> None:
    pids = []
    found = synthesis.get_assembly(
        CONFIG, {}, ignore_progress, lambda: pids.append(app_pipe.read_text())
    )
    assert len(pids) == 1
    assert synthesis.get_assembly(CONFIG, {}, ignore_progress, pytest.fail) == found


@pytest.mark.parametrize("error", [KeyboardInterrupt, RuntimeError])
def test_cdk_app_is_stopped_if_the_callback_raises(cache, app_pipe, error) -> None:
    app_pipe.with_name("hang").touch()
    pids = []

    def fail() -> None:
        pids.append(app_pipe.read_text())
        raise error

    with pytest.raises(error):
        synthesis.get_assembly(CONFIG, {}, ignore_progress, fail)
    assert not Path("/proc", pids[0]).exists()
    assert [entry.suffix for entry in cache.iterdir()] == [".lock"]
