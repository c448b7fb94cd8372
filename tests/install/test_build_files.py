"""Tests which local files ``install`` uploads for the first image."""

import io
import os
import subprocess
import tarfile

import pytest

from quorumshift.config.deployment import Build
from quorumshift.config.folders import find_build_root
from quorumshift.domain.errors import InvalidRequest
from quorumshift.install.build_files import list_build_files, pack_files

GITHUB = "https://github.com/example-org/orders"


@pytest.fixture(autouse=True)
def no_git_settings(monkeypatch):
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)


def write(root, *paths, text=""):
    for path in paths:
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)


def git(folder, *arguments):
    subprocess.run(["git", *arguments], cwd=folder, check=True, capture_output=True)


@pytest.mark.parametrize("is_repository", [True, False])
def test_files_that_git_ignores_are_left_out(tmp_path, is_repository):
    write(tmp_path, "Dockerfile", "main.go", "naïve name.go", ".env", "api/key.pem")
    write(tmp_path, ".gitignore", text=".env\n*.pem\n")
    if is_repository:
        git(tmp_path, "init")
    files = list_build_files(tmp_path, Build())
    assert files == [".gitignore", "Dockerfile", "main.go", "naïve name.go"]


def test_a_tracked_file_is_built_even_if_a_rule_matches_it_but_not_once_it_is_deleted(tmp_path):
    write(tmp_path, "Dockerfile", "launcher.pyz", "old.go")
    git(tmp_path, "init")
    git(tmp_path, "add", ".")
    write(tmp_path, ".git/info/exclude", text="*.pyz\n")
    (tmp_path / "old.go").unlink()
    assert list_build_files(tmp_path, Build()) == ["Dockerfile", "launcher.pyz"]


@pytest.mark.parametrize(
    ("rules", "kept"),
    [
        ("*.md", "LICENSE notes/a.md license/a.go"),
        ("**/*.md", "LICENSE license/a.go"),
        ("# LICENSE\n\n /notes/ \n", "LICENSE README.md license/a.go"),
        ("LICENSE", "README.md notes/a.md license/a.go"),
        ("*\n!license\n", "license/a.go"),
        ("!notes/a.md\nnotes\n", "LICENSE README.md license/a.go"),
        ("\ufeffnotes\r\n[^n]*\r\n!LICENSE\r\n", "LICENSE"),
    ],
)
def test_dockerignore_follows_dockers_rules(tmp_path, rules, kept):
    write(tmp_path, "Dockerfile", "README.md", "LICENSE", "notes/a.md", "license/a.go")
    write(tmp_path, ".dockerignore", text=rules)
    assert list_build_files(tmp_path, Build()) == sorted(
        [".dockerignore", "Dockerfile", *kept.split()]
    )


def test_only_the_context_is_uploaded_with_the_dockerfile_and_its_own_ignore_file(tmp_path):
    write(tmp_path, "deploy/Prod", "other/main.go", "server/main.go", "server/secret")
    write(tmp_path, "deploy/Prod.dockerignore", text="secret\n.dockerignore\n")
    write(tmp_path, "server/.dockerignore", text="main.go\n")
    git(tmp_path, "init")
    files = list_build_files(tmp_path, Build(dockerfile="deploy/Prod", context="./server/"))
    assert files == ["deploy/Prod", "deploy/Prod.dockerignore", "server/main.go"]


@pytest.mark.parametrize(("submodules", "extra"), [(False, []), (True, ["lib/a.go"])])
def test_a_submodule_is_uploaded_only_if_codebuild_would_check_it_out(tmp_path, submodules, extra):
    write(tmp_path, "Dockerfile", "lib/a.go")
    git(tmp_path, "init")
    git(tmp_path / "lib", "init")
    assert list_build_files(tmp_path, Build(submodules=submodules)) == ["Dockerfile", *extra]


def test_nothing_is_uploaded_if_git_cannot_say_what_it_ignores(tmp_path):
    write(tmp_path, "Dockerfile")
    write(tmp_path, ".git", text="gitdir: missing")
    with pytest.raises(InvalidRequest, match="cannot ask Git which files"):
        list_build_files(tmp_path, Build())


def test_paths_start_at_the_repository_root_unless_only_the_first_image_is_built(tmp_path):
    write(tmp_path, "Dockerfile", "db/Dockerfile", "db/quorumshift.toml")
    git(tmp_path, "init")
    file = tmp_path / "db/quorumshift.toml"
    assert find_build_root(file, Build(repository=GITHUB)) == tmp_path
    assert find_build_root(file, Build(dockerfile="db/Dockerfile")) == tmp_path
    assert find_build_root(file, Build()) == tmp_path / "db"


def test_the_archive_has_the_modes_of_a_clone_and_does_not_follow_links(tmp_path):
    write(tmp_path, "private.conf", "start")
    (tmp_path / "private.conf").chmod(0o600)
    (tmp_path / "start").chmod(0o700)
    (tmp_path / "link").symlink_to(tmp_path.parent)
    packed = pack_files(tmp_path, ["private.conf", "start", "link"])
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        private, start, link = archive.getmembers()
    assert (private.mode, start.mode, link.issym()) == (0o644, 0o755, True)
