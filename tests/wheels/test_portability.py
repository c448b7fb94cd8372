"""Tests installation and portability to macOS, Windows and ARM, as far as possible from Linux.

The ``ci`` workflow runs the installed command on those systems.
"""

import io
import os
import re
import runpy
import subprocess
import sys
import tomllib

import pytest

from quorumshift.cli.main import main
from quorumshift.cli.output import configure_output_encoding, print_result
from tests.docs.blocks import PAGES, ROOT
from tests.source_files import list_product_modules

pytestmark = pytest.mark.extended

OWN_PACKAGES_PATTERN = r"(quorumshift([-_]rehearsal)?|awsstage)"
SAFE_OBSERVATION_FOLDER = "a-mixed-configuration-is-locked-across-both-colours"
ONLY_POSIX = {
    "modules": ["fcntl", "grp", "pty", "pwd", "resource", "syslog", "termios", "tty"],
    "os": [
        *("fork", "killpg", "setsid", "getpgid", "getuid", "geteuid", "uname", "chown", "mkfifo"),
        *("sched_getaffinity", "getloadavg", "O_NONBLOCK", "O_NOFOLLOW", "WNOHANG"),
    ],
    "signal": ["SIGHUP", "SIGKILL", "SIGQUIT", "SIGPIPE", "SIGALRM", "SIGWINCH", "alarm", "pause"],
    "socket": ["AF_UNIX"],
    "time": ["tzset"],
}
SIMULATE_WINDOWS_SCRIPT = f"""
import importlib, os, pathlib, signal, socket, subprocess, sys, time
hidden = {ONLY_POSIX!r}
sys.modules.update(dict.fromkeys(hidden.pop("modules")))
for module, names in hidden.items():
    for name in names:
        delattr(sys.modules[module], name)
for name in sys.argv[2:]:
    importlib.import_module(name)
from quorumshift.cli.entry import main
sys.platform = "win32"
for arguments in sys.argv[1].split(";"):
    sys.argv[1:] = arguments.split()
    try:
        print("exit", main())
    except SystemExit as end:
        print("exit", end.code)
"""
PORTABLE_MODULES = {
    name: file
    for name, file in list_product_modules("infra", "quorumshift", "quorumshift_guard").items()
    if "launcher" not in name.split(".")
}
NEED_THE_CDK_OR_SDK = (
    "infra",
    "quorumshift.cdk",
    "quorumshift_guard.infra",
    "quorumshift_guard.workflows.rolling",
)


def test_source_uses_no_posix_only_api_or_default_encoding():
    calls = [rf"\b{one}\.({'|'.join(names)})\b" for one, names in ONLY_POSIX.items()]
    imports = rf"^\s*(import|from) ({'|'.join(ONLY_POSIX['modules'])})\b"
    default_encoding = r"\.read_text\(\)|\.write_text\([^,()]*\)|text=True\)"
    pattern = re.compile("|".join([*calls, imports, default_encoding, "%-[dHm]"]), re.M)
    found = {
        name: pattern.search(file.read_text("utf-8")) for name, file in PORTABLE_MODULES.items()
    }
    assert {file: one[0] for file, one in found.items() if one} == {}


def test_help_init_and_plan_work_on_simulated_windows_and_rehearse_is_refused(tmp_path):
    observation = ROOT / "tests/testdata/handover" / SAFE_OBSERVATION_FOLDER / "observation.json"
    (tmp_path / "seen.json").write_text(observation.read_text("utf-8"), "utf-16")
    typed = "--help; init --server etcd --name orders; plan --observation seen.json; rehearse"
    modules = [
        name
        for name in PORTABLE_MODULES
        if not name.startswith(NEED_THE_CDK_OR_SDK) and not name.endswith("__main__")
    ]
    strict = ("-X", "warn_default_encoding", "-W", "error::EncodingWarning:quorumshift")
    ran = subprocess.run(
        [sys.executable, *strict, "-c", SIMULATE_WINDOWS_SCRIPT, typed, *modules, "infra.app"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONIOENCODING": "cp1252"},
        capture_output=True,
        encoding="cp1252",
    )
    assert re.findall(r"^exit (.*)", ran.stdout, re.M) == ["0", "0", "0", "2"], ran.stderr
    assert "rehearsals require Linux. On Windows" in ran.stderr


@pytest.mark.parametrize(("system", "written"), [("win32", "é ✔".encode()), ("linux", b"\xe9 \\u")])
def test_output_to_a_cp1252_pipe_is_utf8_on_windows_and_escaped_on_linux(
    monkeypatch, system, written
):
    pipe = io.BytesIO()
    with monkeypatch.context() as patch:
        patch.delenv("PYTHONIOENCODING", raising=False)
        patch.setattr(sys, "stdout", io.TextIOWrapper(pipe, "cp1252"))
        patch.setattr(sys, "stderr", io.StringIO())
        patch.setattr(sys, "platform", system)
        configure_output_encoding()
        print_result("é ✔")
        assert pipe.getvalue().startswith(written)


def test_rehearse_on_macos_fails_with_an_error_that_it_requires_linux(monkeypatch, capsys):
    monkeypatch.setattr(sys, "platform", "darwin")
    assert main(["rehearse", "--nodes", "5"]) == 2
    assert "require Linux. On macOS" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("machine", "tag"),
    [
        (("Darwin", "arm64", ""), "macosx.*arm64"),
        (("Darwin", "x86_64", ""), "macosx.*x86_64"),
        (("Linux", "aarch64", "glibc"), "manylinux.*aarch64"),
        (("Linux", "x86_64", "glibc"), "manylinux.*x86_64"),
        (("Linux", "x86_64", ""), "musllinux.*x86_64"),
    ],
)
def test_get_uv_script_chooses_the_wheel_for_the_platform(machine, tag):
    wheel_for = runpy.run_path(str(ROOT / "scripts" / "get_uv.py"))["wheel_for"]
    assert re.search(tag, wheel_for(*machine)["url"])


def test_rehearsal_extra_matches_the_dependencies_of_the_workspace_packages():
    root, *others = (
        tomllib.loads(file.read_text("utf-8"))["project"]
        for file in (ROOT / "pyproject.toml", *ROOT.glob("packages/*/pyproject.toml"))
    )
    needed = {
        one
        for other in others
        for one in other["dependencies"]
        if not re.match(OWN_PACKAGES_PATTERN, one)
    }
    extra = {one.partition(";")[0] for one in root["optional-dependencies"]["rehearsal"]}
    assert extra == {*needed, "quorumshift[cdk,functions]"} - {*root["dependencies"]}


def test_manual_never_installs_our_packages_from_a_package_index():
    by_name = (
        r"\b(install|uvx|uv add|pipx run)( -[-\w]+)* "
        rf"[\"']?{OWN_PACKAGES_PATTERN}(?!(\[[\w,]+\])? @ )\b"
    )
    assert [page.name for page in PAGES if re.search(by_name, page.read_text("utf-8"))] == []
