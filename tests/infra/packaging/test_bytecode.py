"""Tests the bytecode in the Lambda zip, using a package of one module."""

import platform
import subprocess
import sys
import zipfile

import pytest

from infra.packaging import bytecode, packages
from infra.packaging.libraries import PYTHON, CannotBuild
from infra.packaging.packages import write_code_zip
from quorumshift import bundle
from tests.synthesized import ROOT

PYC = f"tasks/__pycache__/greet.cpython-{PYTHON.replace('.', '')}.pyc"
on_lambdas_python = pytest.mark.skipif(
    not platform.python_version().startswith(f"{PYTHON}."), reason="needs Lambda's Python"
)
pytestmark = pytest.mark.may_skip


@pytest.fixture
def build(tmp_path, monkeypatch):
    source = tmp_path / "source.py"
    monkeypatch.setattr(
        bundle, "list_lambda_sources", lambda root, with_guard: {"tasks/greet.py": source}
    )

    def build(name, text="print('hello')"):
        source.write_text(text)
        packages._compile_and_zip.cache_clear()
        return write_code_zip(ROOT, tmp_path / f"{name}.zip", with_guard=True)

    return build


def import_module(folder):
    command = [sys.executable, "-B", "-S", "-v", "-c", "import tasks.greet"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=True)


@on_lambdas_python
def test_python_loads_the_bytecode_unless_the_source_was_edited(build, tmp_path):
    task = tmp_path / "task"
    zipfile.ZipFile(build("code").file).extractall(task)
    assert f"code object from '{task / PYC}'" in import_module(task).stderr
    (task / "tasks" / "greet.py").write_text("print('edited')")
    assert import_module(task).stdout == "edited\n"


@on_lambdas_python
def test_bytecode_has_lambdas_path_instead_of_a_local_one(build):
    content = zipfile.ZipFile(build("code").file).read(PYC)
    assert b"/var/task/tasks/greet.py" in content


@on_lambdas_python
def test_another_python_uses_an_installed_one_of_lambdas_version(build, monkeypatch):
    expected = build("expected").file.read_bytes()
    monkeypatch.setattr(platform, "python_version", lambda: "3.99.0")
    monkeypatch.setenv("PATH", f"{sys.base_prefix}/bin")
    monkeypatch.setenv("UV_NO_MANAGED_PYTHON", "1")
    assert build("found").file.read_bytes() == expected


def test_without_lambdas_python_the_zip_has_no_bytecode_but_the_same_hash(build, monkeypatch):
    usual = build("usual")
    monkeypatch.setattr(bytecode, "PYTHON", "3.99")
    uncompiled = build("uncompiled")
    assert zipfile.ZipFile(uncompiled.file).namelist() == ["tasks/greet.py"]
    assert uncompiled.source_hash == usual.source_hash
    assert build("edited", "print('edited')").source_hash != usual.source_hash


@on_lambdas_python
def test_a_syntax_error_fails_the_build_and_names_the_file(build):
    with pytest.raises(CannotBuild, match=r"greet\.py"):
        build("broken", "def")
