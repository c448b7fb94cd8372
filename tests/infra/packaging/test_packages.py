"""Tests that the Lambda zip is complete, small and reproducible, and what its handlers import."""

import filecmp
import json
import os
import re
import subprocess
import sys
import time
import tomllib
import zipfile
from pathlib import Path

import pytest

from awsstage.testing.isolation import NO_ACCOUNT
from infra.packaging.packages import DATABASE_CA, write_code_zip, zip_folder
from quorumshift import bundle
from quorumshift.bundle import NOT_FOR_LAMBDA
from quorumshift.config import load
from quorumshift.config.reading import as_stored
from quorumshift.function_specs import FUNCTIONS
from quorumshift.names import get_handler_module
from quorumshift.wiring import Wiring
from quorumshift.wiring.backups import BackupWiring
from quorumshift.wiring.cluster import ClusterWiring
from quorumshift.wiring.deployment import DeploymentWiring
from quorumshift.wiring.hooks import HookWiring
from quorumshift.wiring.recovery import RecoveryWiring
from quorumshift.wiring.repairs import RepairWiring
from quorumshift_rehearsal.database.authority import ca_file
from tests.handlers import HANDLERS, PIPELINE_HANDLERS, name_deployed_module
from tests.sample import SETTINGS, SNAKETRON
from tests.synthesized import ETCD, ROLLING, ROOT, SHIPPED, synthesized

MAX_SOURCE_BYTES, MAX_ZIP_BYTES = 3_975_000, 4_700_000
RESTRICTED_IMPORTS_SCRIPT = """
import os, sys
package, allowed, code = sys.argv[1:]
allowed = {"quorumshift", "quorumshift_guard", "tasks", *allowed.split(",")}
sys.path.insert(0, package)
if not os.path.isdir(f"{package}/quorumshift_guard"):
    sys.modules["quorumshift_guard"] = None  # hides the checkout's copy

class Only:
    def find_spec(self, name, path=None, target=None):
        top = name.partition(".")[0]
        if top not in sys.stdlib_module_names and top not in allowed:
            raise ImportError(f"{name} must not be loaded here")

sys.meta_path.insert(0, Only())
exec(code)
for name, module in list(sys.modules.items()):
    if module and name.partition(".")[0] in ("quorumshift", "quorumshift_guard", "tasks"):
        assert module.__file__.startswith(package), module.__file__
"""
# Both lists include the libraries' own dependencies.
BOTOCORE = (
    *("botocore", "jmespath", "dateutil", "urllib3", "six"),
    *("awscrt", "certifi", "zstandard"),  # optional imports
)
LIBRARIES = (
    *("google", "h2", "hpack", "hyperframe"),
    *("pg8000", "scramp", "asn1crypto", "dateutil", "six"),
    *("certifi", "uvloop"),  # optional imports
)


in_both_modes = pytest.mark.parametrize(
    "zipped",
    [pytest.param(ETCD, id="pipeline"), pytest.param(ROLLING, id="guard", marks=pytest.mark.guard)],
    indirect=True,
)


@pytest.fixture(scope="module")
def zipped(request: pytest.FixtureRequest) -> Path:
    """The zip that a service's functions are deployed from. The default service is a pipeline."""
    assembly = synthesized(getattr(request, "param", ETCD))
    (manifest,) = assembly.glob("*-deployment.assets.json")
    assets = json.loads(manifest.read_text())["files"].values()
    (file,) = {assembly / asset["source"]["path"] for asset in assets} & {*assembly.glob("*.zip")}
    return file


def includes_guard(zipped: Path) -> bool:
    return "quorumshift_guard/loop.py" in zipfile.ZipFile(zipped).namelist()


@pytest.fixture(scope="module")
def unzipped(zipped: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("task")
    zipfile.ZipFile(zipped).extractall(folder)
    return folder


def read_sources(zipped: Path) -> dict[str, str]:
    with zipfile.ZipFile(zipped) as archive:
        names = [name for name in archive.namelist() if name.endswith(".py")]
        return {name: archive.read(name).decode() for name in names}


def run_from_zip(unzipped: Path, code: str, allowed=(), settings=SETTINGS) -> None:
    """Run ``code`` with the zip, the standard library and the ``allowed`` libraries alone."""
    result = subprocess.run(
        [sys.executable, "-I", "-c", RESTRICTED_IMPORTS_SCRIPT, unzipped, ",".join(allowed), code],
        capture_output=True,
        text=True,
        cwd=unzipped,
        env={**NO_ACCOUNT, **settings.environment(), "AWS_DEFAULT_REGION": "us-east-1"},
        check=False,
    )
    assert result.returncode == 0, result.stderr


@pytest.mark.extended
@in_both_modes
def test_every_handler_imports_from_the_zip_and_loads_no_library(zipped, unzipped) -> None:
    """An engine's own handlers may load botocore with its adapters; Lambda's runtime has it."""
    handlers = HANDLERS if includes_guard(zipped) else PIPELINE_HANDLERS
    usual = {get_handler_module(name) for name in handlers.values()} & handlers.keys()
    for modules, allowed in ((usual, ()), (handlers.keys() - usual, BOTOCORE)):
        imports = (f"from {name_deployed_module(module)} import handler" for module in modules)
        run_from_zip(unzipped, "\n".join(imports), allowed)


@pytest.mark.extended
@pytest.mark.parametrize("file", SHIPPED, ids=lambda file: file.parent.name)
def test_the_update_check_reads_any_configuration_without_a_layer(unzipped, file):
    """The update check is the custom resource that can refuse a stack update."""
    code = f"""
import tasks.check_update
from quorumshift.updates.requests import read_checked_keys
assert read_checked_keys({as_stored(load(file))!r}).layout
"""
    run_from_zip(unzipped, code, BOTOCORE)


@pytest.mark.slow
@pytest.mark.parametrize(("settings", "layer"), [(SETTINGS, ()), (SNAKETRON, LIBRARIES)])
def test_handler_dependencies_can_be_built_from_only_the_zip_and_the_layer(
    unzipped, settings, layer
) -> None:
    """``parts`` lists the attributes of each wiring class that any handler uses."""
    handlers = "".join(file.read_text("utf-8") for file in (ROOT / "tasks").rglob("*.py"))
    used = sorted(set(re.findall(r"\.([a-z]\w*)", handlers)))
    jobs = (BackupWiring, ClusterWiring, DeploymentWiring, HookWiring, RecoveryWiring, RepairWiring)
    parts = [
        f"{owner.__module__}:{owner.__name__}:{name}"
        for owner in (Wiring, *jobs)
        for name in used
        if name in vars(owner)
    ]
    assert len(parts) > 10
    if settings is SNAKETRON:
        parts = [part for part in parts if "snapshots" not in part]  # this server kind takes none
    code = f"""
from pkgutil import resolve_name
from tasks.wiring import client, wiring
for part in {parts}:
    owner, _, name = part.rpartition(":")
    getattr(wiring() if owner.endswith(":Wiring") else wiring().job(resolve_name(owner)), name)
client("sns").meta
"""
    run_from_zip(unzipped, code, (*BOTOCORE, *layer), settings)


@in_both_modes
def test_zip_is_small_and_import_linter_bars_handlers_from_the_omitted_packages(
    zipped: Path,
) -> None:
    assert zipped.stat().st_size <= MAX_ZIP_BYTES
    assert sum(map(len, read_sources(zipped).values())) <= MAX_SOURCE_BYTES
    lacking = {f"quorumshift.{name}" for name in NOT_FOR_LAMBDA}
    inside = {".".join(name.split("/")[:2]) for name in zipfile.ZipFile(zipped).namelist()}
    assert not inside & lacking
    assert not inside & {f"quorumshift_guard.{name}" for name in (*NOT_FOR_LAMBDA, "infra")}
    parts = ("/doctor.py", "/cdk.py")
    assert not [name for name in zipfile.ZipFile(zipped).namelist() if name.endswith(parts)]
    project = tomllib.loads((ROOT / "scripts/imports.toml").read_text("utf-8"))
    assert any(
        "tasks" in contract.get("source_modules", ())
        and lacking <= set(contract["forbidden_modules"])
        for contract in project["tool"]["importlinter"]["contracts"]
    )


@in_both_modes
def test_no_module_in_the_zip_has_a_top_level_import_of_an_omitted_module(zipped: Path) -> None:
    sources = read_sources(zipped)
    names, source = sources.keys(), "".join(sources.values())
    imported = set(re.findall(r"^from (quorumshift\S*) import", source, re.MULTILINE))
    paths = [name.replace(".", "/") for name in imported]
    assert [path for path in paths if not names & {f"{path}.py", f"{path}/__init__.py"}] == []


def test_a_pipelines_zip_has_none_of_the_guards_modules(zipped: Path) -> None:
    prefixes = ("quorumshift_guard/", "tasks/rolling/", "tasks/release_locks")
    assert not [name for name in read_sources(zipped) if name.startswith(prefixes)]


@pytest.mark.guard
@pytest.mark.parametrize("zipped", [ROLLING], ids=["guard"], indirect=True)
def test_a_guards_zip_has_its_modules_and_handlers(zipped: Path) -> None:
    assert {"quorumshift_guard/loop.py", "tasks/rolling/observe.py"} <= read_sources(zipped).keys()


@pytest.mark.extended
@in_both_modes
def test_zip_is_identical_with_another_umask_time_zone_and_hash_seed(
    zipped: Path, tmp_path: Path
) -> None:
    subprocess.run(
        [
            sys.executable,
            "-c",
            "import os, sys; os.umask(0o077); sys.path.insert(0, sys.argv[1])\n"
            "from pathlib import Path; from infra.packaging.packages import write_code_zip\n"
            "write_code_zip(Path(sys.argv[1]), Path('again.zip'), "
            f"with_guard={includes_guard(zipped)})",
            str(ROOT),
        ],
        cwd=tmp_path,
        env={**os.environ, "TZ": "Asia/Tokyo", "PYTHONHASHSEED": "1"},
        check=True,
    )
    assert filecmp.cmp(tmp_path / "again.zip", zipped, shallow=False)


def test_zip_does_not_depend_on_file_times_modes_or_creation_order(tmp_path: Path) -> None:
    made = []
    for name, mode, seconds in (("one", 0o600, 0), ("two", 0o755, -86400)):
        folder = tmp_path / name
        for file in ("b/two.py", "a.py") if mode == 0o600 else ("a.py", "b/two.py"):
            (folder / file).parent.mkdir(parents=True, exist_ok=True)
            (folder / file).write_text(file * 1000)
            (folder / file).chmod(mode)
            changed = time.time() + seconds
            os.utime(folder / file, (changed, changed))
        made.append(zip_folder(folder, tmp_path / f"{name}.zip").read_bytes())
    assert made[0] == made[1]
    (first, second) = zipfile.ZipFile(tmp_path / "one.zip").infolist()
    assert (first.filename, second.filename) == ("a.py", "b/two.py")
    assert first.external_attr >> 16 == 0o100644  # a regular file with mode 644


def test_all_functions_are_deployed_from_the_zip(cloud_assembly: Path, zipped: Path) -> None:
    document = json.loads((cloud_assembly / "sample-deployment.template.json").read_text())
    assets = json.loads((cloud_assembly / "sample-deployment.assets.json").read_text())["files"]
    keys = [
        resource["Properties"]["Code"]["S3Key"].removesuffix(".zip")
        for resource in document["Resources"].values()
        if resource["Type"] == "AWS::Lambda::Function"
    ]
    assert keys == [keys[0]] * (len(FUNCTIONS) + 1)  # and the update check
    assert cloud_assembly / assets[keys[0]]["source"]["path"] == zipped


def test_database_ca_file_is_in_the_zip_only_if_configured(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(bundle, "list_lambda_sources", lambda root, with_guard: {})
    plain = write_code_zip(ROOT, tmp_path / "plain.zip", with_guard=True)
    with_ca = write_code_zip(ROOT, tmp_path / "with-ca.zip", str(ca_file()), with_guard=True)
    assert zipfile.ZipFile(with_ca.file).read(DATABASE_CA) == ca_file().read_bytes()
    assert DATABASE_CA not in zipfile.ZipFile(plain.file).namelist()
    assert with_ca.source_hash != plain.source_hash
