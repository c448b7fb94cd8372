"""``install`` makes the workflow fit the stacks, and says to push only if that can deploy."""

import json
import os
import re
import shlex
import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest
import yaml

from quorumshift.adopt.workflow_file import matches_filter
from quorumshift.cli.commands.install.workflow import WorkflowUpdate
from quorumshift.cli.main import main
from quorumshift.config import load
from tests.cli.test_init_git import git
from tests.config.files import ROOT

pytestmark = pytest.mark.extended

FILE = Path("orders/quorumshift.toml")
WORKFLOW = Path(".github/workflows/deploy-orders.yml")
ACTION = Path(".github/actions/quorumshift-orders")
INPUTS = {
    "state-machine": "arn:aws:states:eu-west-1:123456789012:stateMachine:orders-deploy",
    "role-to-assume": "arn:aws:iam::123456789012:role/orders-github",
    "region": "eu-west-1",
}
PUSH = "git push origin HEAD:release"
PATHS = 'paths: ["orders/**", ".github/workflows/deploy-orders.yml"]'


@pytest.fixture(autouse=True)
def repository(tmp_path, monkeypatch):
    git(tmp_path, "init", "--quiet")
    git(tmp_path, "remote", "add", "origin", "https://github.com/acme/shop")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.chdir(tmp_path)
    FILE.parent.mkdir()
    FILE.with_name("Dockerfile").write_text("FROM a\nEXPOSE 8080")
    assert main(["init", "--config", str(FILE), "--name", "orders"]) == 0


def install(settings=None, inputs=INPUTS):
    return WorkflowUpdate(FILE, load(FILE, settings), inputs).run()


def edit(old, new):
    assert old in WORKFLOW.read_text()
    WORKFLOW.write_text(WORKFLOW.read_text().replace(old, new, 1))


def parse():
    return yaml.load(WORKFLOW.read_bytes(), yaml.BaseLoader)


def read_step():
    return next(step for step in parse()["jobs"]["deploy"]["steps"] if step.get("id") == "deploy")


def test_only_the_three_inputs_change_and_only_once():
    WORKFLOW.write_bytes(WORKFLOW.read_bytes().replace(b"\n", b"\r\n") + b"# ours \xff\r\n")
    before = WORKFLOW.read_bytes().splitlines(keepends=True)
    assert PUSH in install()
    after = WORKFLOW.read_bytes().splitlines(keepends=True)
    changed = [new for old, new in zip(before, after, strict=True) if old != new]
    assert changed == [f"          {key}: {value}\r\n".encode() for key, value in INPUTS.items()]
    assert install() == "Only the release branch of acme/shop can deploy from GitHub."

    other = "arn:aws:states:us-east-1:123456789012:stateMachine:orders-deploy"
    output = install({"build.branch": "main"}, INPUTS | {"state-machine": other})
    assert f"`state-machine: {other}`" in output
    assert "git push" not in output
    assert WORKFLOW.read_bytes() == b"".join(after)
    assert [*WORKFLOW.parent.iterdir()] == [WORKFLOW]


@pytest.mark.parametrize(
    "reformat",
    [
        pytest.param(lambda text: re.sub(r"(?<=\S) # ", "  # ", text), id="yamllint's comments"),
        pytest.param(lambda text: "\ufeff---\n" + text.replace('"', "'"), id="other quotes"),
        pytest.param(lambda text: text.replace(' ""', ""), id="values left out"),
        pytest.param(lambda _: yaml.dump(parse()), id="block style"),
        pytest.param(lambda _: yaml.dump(parse(), default_flow_style=True), id="flow style"),
        pytest.param(lambda _: json.dumps(parse()), id="JSON"),
    ],
)
def test_the_branch_paths_and_role_follow_the_configuration_in_any_format(reformat):
    WORKFLOW.write_text(reformat(WORKFLOW.read_text()))
    comments = re.findall("# .*", WORKFLOW.read_text())
    expected = parse()
    expected["jobs"]["deploy"]["steps"][1]["with"] |= INPUTS
    expected["on"]["push"]["branches"] = ["main"]
    expected["on"]["push"]["paths"].insert(0, "**")
    assert "git push origin HEAD:main" in install({"build.branch": "main", "build.context": "."})
    assert parse() == expected
    assert re.findall("# .*", WORKFLOW.read_text()) == comments


def test_a_base_file_and_a_dockerfile_outside_the_context_are_added_to_the_paths():
    Path("base.toml").touch()
    FILE.write_text(f'extends = "../base.toml"\n{FILE.read_text()}')
    assert PUSH in install({"build.dockerfile": "docker/orders"})
    assert parse()["on"]["push"]["paths"][:3] == ["docker/orders", "base.toml", "orders/**"]


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("[release]", "[main, 'rel*']"),
        ("branches: [release]", "branches-ignore: [main]"),
        (PATHS, "paths: ['**', '!**.md', '!billing/**']"),
        (PATHS, "paths-ignore: [docs/**]"),
        (
            "false\n      #",
            "false\n          sparse-checkout: |\n            .github\n            orders\n      #",
        ),
        ("uses: ./.github", "uses: $/.github"),
    ],
)
def test_a_teams_edit_that_can_deploy_is_kept(old, new):
    edit(old, new)
    assert PUSH in install()
    assert new in WORKFLOW.read_text()


@pytest.mark.parametrize(
    ("old", "new", "advice", "fixed"),
    [
        ("[release]", "[main, next]", "`branches: [release]`", "[release]"),
        ("[release]", "['**', '!release']", "`branches: [release]`", "[release]"),
        ("[release]", "[&branch main]\n    tags: [*branch]", "`branches: [release]`", "[release]"),
        ("branches: [release]", "tags: [v*]", "`branches: [release]`", "branches: [release]"),
        ("  push:", "  pull_request:", "`push: {branches: [release]}`", "  push:"),
        (PATHS, "paths: ['orders/**.go']", '`"orders/**"`', "paths: ['orders/**', '!**.md']"),
        (PATHS, "paths-ignore: ['**.toml']", "from paths-ignore", ""),
        ('role-to-assume: ""', "role-to-assume: arn:old", INPUTS["role-to-assume"], None),
        ('role-to-assume: ""', "when-busy: skip", INPUTS["role-to-assume"], None),
        ('role-to-assume: ""', "role-to-assume: ${{ vars.ROLE }}", INPUTS["role-to-assume"], None),
        ("# environment:", "environment: live #", "remove the job's environment", "#"),
        ("id-token: write", "id-token: none", "`id-token: write`", "id-token: write"),
        (
            "id: deploy",
            "id: deploy\n        if: github.ref == 'refs/heads/main'",
            "replace `main` with `release`",
            "id: deploy\n        if: github.ref == 'refs/heads/release'",
        ),
        ("actions/checkout@", "actions/cache@", "uses: actions/checkout", "actions/checkout@"),
        (
            "persist-credentials: false",
            "sparse-checkout: orders",
            f"`{ACTION}`",
            f'sparse-checkout: "orders\\n{ACTION}"',
        ),
        (f"uses: ./{ACTION}", "uses: ./typo", f"`uses: ./{ACTION}`", f"uses: ./{ACTION}"),
        (f"config: {FILE}", "config: moved.toml", f"`config: {FILE}`", f"config: {FILE}"),
        ("permissions: {}", "permissions: {", "not valid YAML", "permissions: { }"),
    ],
)
def test_what_it_cannot_correct_is_printed_instead_of_the_push(old, new, advice, fixed):
    edit(old, new)
    output = install()
    assert advice in output
    assert "git push" not in output
    edit(new, f"role-to-assume: {advice}" if fixed is None else fixed)
    assert "to do" not in install()


def test_the_trigger_of_a_workflow_with_other_jobs_is_not_edited():
    edit("jobs:", "jobs:\n  lint: {runs-on: ubuntu-24.04, steps: [run: make lint]}")
    output = install({"build.branch": "main", "build.context": "."})
    assert f"to do: {WORKFLOW}:7: " in output
    assert "branches: [release]\n    " + PATHS in WORKFLOW.read_text()
    assert "git push" not in output


def test_a_checkout_in_a_subfolder_moves_the_paths():
    edit("persist-credentials: false", "path: code")
    assert PUSH in install()
    assert read_step()["uses"] == f"./code/{ACTION}"
    assert read_step()["with"]["config"] == f"code/{FILE}"
    assert "Updated" not in install()


def test_an_action_from_a_checkout_of_another_repository_is_kept():
    other = "- {uses: actions/checkout@v7, with: {repository: tools/quorumshift, path: tool}}"
    edit("persist-credentials: false", f"path: code\n      {other}")
    edit(f"uses: ./{ACTION}", "uses: ./tool")
    edit(f"config: {FILE}", f"config: code/{FILE}")
    assert PUSH in install()
    assert read_step()["uses"] == "./tool"


def test_a_job_that_deploys_the_same_file_to_another_region_is_left_alone():
    step = f"{{with: {{config: {FILE}, state-machine: 'arn:other', region: us-east-1}}}}"
    edit("jobs:", f"jobs:\n  other: {{steps: [{step}]}}")
    assert PUSH in install()
    assert step in WORKFLOW.read_text()


def test_a_task_definition_file_needs_a_role_that_can_register_it():
    FILE.with_name("task-definition.json").touch()
    output = install()
    assert ("`register = true`" in output, "git push" in output) == (True, False)
    assert "to do" not in install({"github.register": True})


def test_a_workflow_that_cannot_be_written_is_not_pushed():
    WORKFLOW.with_name(f".{WORKFLOW.name}.new").mkdir()
    output = install()
    assert f"cannot write {WORKFLOW}" in output
    assert f"`role-to-assume: {INPUTS['role-to-assume']}`" in output
    assert "git push" not in output


def use_old_workflow(action):
    shutil.rmtree(ACTION)
    text = (ROOT / "tests/testdata/workflows/0.12.0.yml").read_text()
    text = text.replace('CONFIG: "quorumshift.toml"', f"CONFIG: '{FILE}'")
    text = text.replace("<owner>/quorumshift@<commit>", action)
    WORKFLOW.write_text(re.sub(r"(?<=\S) # ", "  # ", text))


def test_a_workflow_with_a_published_action_gets_its_role_and_no_copy():
    use_old_workflow(action := f"tools/quorumshift@{'a' * 40}")
    expected = parse()
    expected["jobs"]["deploy"]["steps"][2]["with"] |= INPUTS
    assert PUSH in install()
    assert (parse(), read_step()["uses"]) == (expected, action)
    assert not ACTION.exists()
    assert "Updated" not in install()


@pytest.mark.parametrize("action", ["<owner>/quorumshift@<commit>", "./"])
def test_an_action_that_github_cannot_find_is_replaced_with_a_copy(action):
    use_old_workflow(action)
    assert PUSH in install()
    assert read_step()["uses"] == f"./{ACTION}"
    assert (ACTION / "quorumshift.zip").exists()


def test_the_copy_is_refreshed_unless_only_its_compression_differs():
    install()
    modules = ACTION / "quorumshift.zip"
    current = modules.read_bytes()
    with zipfile.ZipFile(modules) as archive:
        files = {name: archive.read(name) for name in archive.namelist()}

    def write_uncompressed():
        with zipfile.ZipFile(modules, "w") as archive:
            for name, content in files.items():
                archive.writestr(name, content)

    write_uncompressed()
    assert "Copied" not in install()
    files["quorumshift/domain/releases.py"] += b'VERSION = "0.11.0"'
    for damage in (write_uncompressed, modules.unlink, lambda: modules.write_bytes(current[:-99])):
        damage()
        assert f"Copied this release's action to {ACTION}" in install()
        assert modules.read_bytes() == current


def test_a_teams_own_action_is_never_replaced():
    (ACTION / "action.yml").write_text("name: ours")
    install()
    assert (ACTION / "action.yml").read_text() == "name: ours"


def test_a_step_that_waits_with_the_teams_own_role_gets_its_copy():
    shutil.rmtree(ACTION)
    WORKFLOW.write_text(
        f"jobs: {{a: {{steps: [uses: actions/checkout@v7, {{uses: ./{ACTION}, "
        "with: {wait: before, state-machine: '${{ vars.ARN }}'}}]}}"
    )
    inputs = {name: INPUTS[name] for name in ("state-machine", "region")}
    assert (
        install({"github.repository": ""}, inputs) == f"Copied this release's action to {ACTION}."
    )


@pytest.mark.parametrize("rule", ["*.zip", "actions/", ".*", "*.yml"])
def test_no_git_rule_silently_drops_or_changes_the_copy(tmp_path, rule):
    Path(".gitignore").write_text(rule)
    Path(".gitattributes").write_text("* text eol=crlf\n*.zip filter=lfs")
    git(tmp_path, "config", "filter.lfs.clean", "echo pointer")
    output = install()
    advice = re.search(r"`(git add --force .*)`", output)
    assert (bool(advice), PUSH in output) == (rule != "*.zip", rule == "*.zip")
    git(tmp_path, "add", "--all")
    if advice:
        subprocess.run(shlex.split(advice[1]), check=True)
    for file in (WORKFLOW, ACTION / "action.yml", ACTION / "quorumshift.zip"):
        assert subprocess.check_output(["git", "show", f":{file}"]) == file.read_bytes()
    assert "to do" not in install()


@pytest.mark.parametrize(
    ("patterns", "matched", "unmatched"),
    [
        (["feature/*"], "feature/my-branch", "feature/a/b"),
        (["v[12].[0-9]+.[0-9]+"], "v1.10.1", "v3.0.0"),
        (["*.jsx?"], "page.js", "src/page.js"),
        (["**.js"], "src/js/app.js", "app.json"),
        (["**/README.md"], "README.md", "OLD-README.md"),
        (["src/**/*.md"], "src/README.md", "README.md"),
        (["*.md", "!README.md"], "hello.md", "README.md"),
        (["*.md", "!README.md", "README*"], "README.md", "src/hello.md"),
        ([r"c\+\+/**"], "c++/main", "cc/main"),
    ],
)
def test_filters_match_as_in_githubs_cheat_sheet(patterns, matched, unmatched):
    assert matches_filter(patterns, matched)
    assert not matches_filter(patterns, unmatched)
