"""Tests the Lambda layer of libraries: which services need it, and how uv builds it."""

import json
import stat
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any

import pytest

from infra.app import main
from infra.packaging import libraries
from quorumshift.config import load
from tests.synthesized import ETCD, ROOT, SNAKETRON

# A fake uv that records its arguments, and installs the two packages in FILES.
UV = """#!{python}
import json, pathlib, sys
with open({calls!r}, "a") as calls:
    calls.write(json.dumps(sys.argv[1:]) + "\\n")
if "pip" in sys.argv:
    target = pathlib.Path(sys.argv[sys.argv.index("--target") + 1])
    for name, text in {files!r}.items():
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_text(text)
sys.exit({status})
"""
FILES = {
    "one.py": "1",
    "two/__init__.py": "2",
    "two/bin/data": "3",
    "two/__pycache__/x.pyc": "compiled",
    "two/__init__.pyi": "types",
    "two/_testcapi.cpython-312.so": "only its tests load it",
    "two-1.0.dist-info/METADATA": "Name: two\n\nIts whole readme.",
    "two-1.0.dist-info/licenses/LICENSE": "text",
    "two-1.0.dist-info/RECORD": "with times",
    "two-1.0.dist-info/INSTALLER": "uv",
    "bin/two": "#!/of/this/machine",
    ".lock": "",
}


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A folder with a fake uv that succeeds, and records its arguments in the file ``calls``."""
    return install_fake_uv(tmp_path, 0)


def install_fake_uv(folder: Path, status: int) -> Path:
    uv = folder / ".tools" / "uv"
    uv.parent.mkdir()
    calls = str(folder / "calls")
    text = UV.format(python=sys.executable, calls=calls, files=FILES, status=status)
    uv.write_text(text)
    uv.chmod(uv.stat().st_mode | stat.S_IXUSR)
    return folder


def test_only_services_that_need_more_libraries_get_a_layer() -> None:
    """SnakeTron needs gRPC libraries even without its database. etcd needs none."""
    assert libraries.needs_libraries(load(SNAKETRON))
    assert libraries.needs_libraries(
        load(SNAKETRON, {"discovery.kind": "ecs", "database.reader_secret": ""})
    )
    assert not libraries.needs_libraries(load(ETCD))


@pytest.mark.parametrize(
    ("group", "file"),
    [("functions", libraries.REQUIREMENTS_FILE), ("certificates", libraries.CERTIFICATES_FILE)],
)
def test_layer_requirements_file_matches_uv_lock(group: str, file: Path) -> None:
    export = ("export", "--frozen", "--only-group", group, "--no-emit-project")
    quiet = ("--no-header", "--no-annotate", "--quiet", "--offline", "--project", str(ROOT))
    uv = Path(sys.executable).with_name("uv")
    said = subprocess.run([uv, *export, *quiet], check=True, capture_output=True, text=True)
    listed = file.read_text(encoding="utf-8").split("\n", 1)[1]
    assert listed == said.stdout, "run `make libraries`"


def test_the_listed_libraries_are_installed_for_lambda(checkout: Path, tmp_path: Path) -> None:
    libraries.build_layer(checkout, tmp_path / "layer")
    (install,) = [json.loads(line) for line in (checkout / "calls").read_text().splitlines()]
    assert get_option_value(install, "--requirements") == str(libraries.REQUIREMENTS_FILE)
    assert get_option_value(install, "--python-version") == "3.14"
    assert get_option_value(install, "--python-platform") == "aarch64-manylinux2014"
    assert get_option_value(install, "--only-binary") == ":all:"
    assert "--require-hashes" in install


def test_x86_64_layer_is_built_from_x86_64_wheels(checkout: Path, tmp_path: Path) -> None:
    libraries.build_layer(checkout, tmp_path / "layer", "x86_64")
    install = json.loads((checkout / "calls").read_text().splitlines()[-1])
    assert get_option_value(install, "--python-platform") == "x86_64-manylinux2014"


def get_option_value(command: list[str], name: str) -> str:
    return command[command.index(name) + 1]


def test_files_that_differ_between_machines_are_left_out(checkout: Path, tmp_path: Path) -> None:
    layer = libraries.build_layer(checkout, tmp_path / "layer")
    files = [file for file in layer.rglob("*") if file.is_file()]
    assert {file.relative_to(layer).as_posix() for file in files} == {
        "python/one.py",
        "python/two/__init__.py",
        "python/two/bin/data",
        "python/two-1.0.dist-info/METADATA",
    }
    assert (layer / "python/two-1.0.dist-info/METADATA").read_text() == "Name: two\n"
    assert {stat.S_IMODE(file.stat().st_mode) for file in files} == {0o644}


def test_uv_failure_is_reported_with_its_exit_status_and_leaves_no_layer(tmp_path: Path) -> None:
    with pytest.raises(libraries.CannotBuild, match=r"uv pip install` exited with status 3"):
        libraries.build_layer(install_fake_uv(tmp_path, 3), tmp_path / "layer")
    assert not (tmp_path / "layer").exists()


def test_without_uv_the_error_says_how_to_get_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    with pytest.raises(
        libraries.CannotBuild, match="`make synth`, which downloads uv, or use --libraries"
    ):
        libraries.build_layer(tmp_path, tmp_path / "layer")


def test_libraries_option_rejects_a_folder_without_a_python_subfolder(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["--libraries", str(tmp_path)])
    assert ended.value.code == 2
    assert f"folder {tmp_path / 'python'} does not exist" in capsys.readouterr().err


def test_every_layer_dependency_in_uv_lock_has_a_wheel_for_lambda() -> None:
    locked = tomllib.loads((ROOT / "uv.lock").read_text(encoding="utf-8"))
    packages = {each["name"]: each for each in locked["package"]}
    wanted = [each["name"] for each in packages["quorumshift"]["dev-dependencies"]["functions"]]
    seen: set[str] = set()
    while wanted:
        name = wanted.pop()
        if name not in seen:
            seen.add(name)
            wanted += [each["name"] for each in packages[name].get("dependencies", [])]
            assert any(map(runs_on_lambda, packages[name]["wheels"])), name
    assert seen >= {"h2", "hpack", "pg8000", "protobuf"}


def runs_on_lambda(wheel: dict[str, Any]) -> bool:
    python, abi, platform = Path(wheel["url"]).name.removesuffix(".whl").split("-")[-3:]
    if platform != "any" and not ("manylinux" in platform and "aarch64" in platform):
        return False
    return (abi == "none" and "py3" in python) or python == "cp314" or abi == "abi3"
