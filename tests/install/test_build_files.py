"""Tests which local files ``install`` uploads for the first image."""

import io
import os
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest

from quorumshift.config import Configuration
from quorumshift.config.deployment import Build
from quorumshift.config.folders import find_build_root
from quorumshift.config.service import Service
from quorumshift.domain.errors import InvalidRequest
from quorumshift.install.build_files import BuildFiles
from quorumshift.starter import list_image_files

GITHUB = "https://github.com/example-org/orders"
SECRET = "made-up-secret"
POINTER = "version https://git-lfs.github.com/spec/v1\n"


@pytest.fixture(autouse=True)
def no_git_settings(monkeypatch):
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)


@pytest.fixture
def root(tmp_path):
    """A repository with a staged Dockerfile, and no commit."""
    root = tmp_path / "orders"
    write(root, "Dockerfile", "quorumshift.toml")
    git(root, "init", "--quiet")
    git(root, "add", ".")
    return root


def write(root, *paths, text=""):
    for path in paths:
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)


def git(folder, *arguments):
    identity = ["-c", "user.name=team", "-c", "user.email=team@example.com"]
    return subprocess.check_output(["git", *identity, *arguments], cwd=folder, text=True).strip()


def commit(folder):
    git(folder, "add", "--all")
    git(folder, "commit", "--message", "files")


def select(folder, server="http", **build):
    configuration = Configuration(Service("a"), build=Build(**build))
    file = folder / "quorumshift.toml"
    file.touch()
    return BuildFiles(file, configuration, list_image_files(server))


def unpack(files):
    """Unpack the upload, and check that no file or Git object in it has the secret."""
    folder = Path(tempfile.mkdtemp(dir=files.root.parent))
    with tarfile.open(fileobj=io.BytesIO(files.pack())) as archive:
        archive.extractall(folder, filter="fully_trusted")
        contents = [archive.extractfile(entry).read() for entry in archive if entry.isfile()]
    if (folder / ".git").exists():
        every_object = ["git", "cat-file", "--batch-all-objects", "--batch"]
        contents.append(subprocess.check_output(every_object, cwd=folder))
    assert SECRET.encode() not in b"".join(contents)
    return folder


def list_uploaded(files):
    folder = unpack(files)
    paths = (path for path in folder.rglob("*") if path.is_symlink() or path.is_file())
    names = (path.relative_to(folder).as_posix() for path in paths)
    return sorted(name for name in names if not name.startswith(".git/"))


def test_tracked_files_are_uploaded_as_on_disk_and_untracked_ones_are_only_named(root):
    write(root, "naïve name.go", "deleted.go", "ignored.md")
    write(root, ".dockerignore", text="*.md")  # Docker applies it
    git(root, "add", ".")
    write(root, "naïve name.go", text="edited")
    git(root, "rm", "--cached", "quorumshift.toml")
    write(root, ".env", "infra/terraform.tfstate", "ignored.pem", ".github/a.yml", text=SECRET)
    write(root, ".gitignore", text="*.pem")
    (root / "deleted.go").unlink()
    files = select(root)
    expected = [".dockerignore", "Dockerfile", "ignored.md", "naïve name.go", "quorumshift.toml"]
    assert list_uploaded(files) == expected
    assert (unpack(files) / "naïve name.go").read_text() == "edited"
    (sentence,) = files.describe_omissions()
    assert ": .env and infra/terraform.tfstate. Run `git add`" in sentence


@pytest.mark.parametrize("home_is_repository", [False, True])
def test_outside_a_project_only_the_starters_files_are_uploaded(
    root, monkeypatch, home_is_repository
):
    monkeypatch.setenv("HOME", str(root))
    write(root, ".aws/credentials", text=SECRET)
    commit(root)
    if not home_is_repository:
        shutil.rmtree(root / ".git")
    write(root, "launcher.pyz", "quorumshift.toml")
    files = select(root, "etcd")
    assert list_uploaded(files) == ["Dockerfile", "launcher.pyz", "quorumshift.toml"]
    assert not (unpack(files) / ".git").exists()
    with pytest.raises(InvalidRequest, match="git init && git add"):
        select(root)


@pytest.mark.parametrize("is_worktree", [False, True])
def test_the_git_folder_has_heads_commit_and_nothing_else(root, is_worktree):
    write(root, "removed-earlier", ".env", text=SECRET)
    commit(root)
    (root / "removed-earlier").unlink()
    commit(root)
    write(root, "Dockerfile", text=f"{SECRET} in a stash")
    git(root, "stash")
    git(root, "remote", "add", "origin", f"https://{SECRET}@github.com/a/b")
    if is_worktree:
        git(root, "worktree", "add", "../worktree")
        root = root.with_name("worktree")
    git(root, "rm", "--cached", ".env")
    upload = unpack(select(root))
    assert git(upload, "log", "--format=%H") == git(root, "rev-parse", "HEAD")
    assert git(upload, "status", "--porcelain") == "D .env"


def test_links_are_never_followed(root):
    write(root, "config/key", "was-a-file")
    (root / "link").symlink_to(".env")
    commit(root)
    write(root, ".env", "../outside/key", text=SECRET)
    shutil.rmtree(root / "config")
    (root / "config").symlink_to("../outside")
    (root / "was-a-file").unlink()
    (root / "was-a-file").symlink_to("../outside/key")
    assert list_uploaded(select(root)) == ["Dockerfile", "link", "quorumshift.toml", "was-a-file"]


def test_a_local_copy_that_no_push_would_include_is_replaced_by_the_stored_one(root):
    write(root, "encrypted", "skipped", "assumed", "sparse", text="stored")
    write(root, ".gitattributes", text="encrypted filter=git-crypt")
    commit(root)
    git(root, "update-index", "--skip-worktree", "skipped", "sparse")
    git(root, "update-index", "--assume-unchanged", "assumed")
    write(root, "encrypted", "skipped", "assumed", text=SECRET)
    (root / "sparse").unlink()
    assert (unpack(select(root)) / "sparse").read_text() == "stored"


def test_only_the_context_is_uploaded_with_a_linked_dockerfile_and_its_ignore_file(root):
    write(root, "deploy/release", "deploy/Prod.dockerignore", "server/main.go", "other/main.go")
    (root / "deploy/Prod").symlink_to("release")
    commit(root)
    write(root, "other/notes")
    files = select(root, dockerfile="deploy/Prod", context="./server/")
    expected = ["deploy/Prod", "deploy/Prod.dockerignore", "deploy/release", "server/main.go"]
    assert list_uploaded(files) == expected
    assert not (unpack(files) / ".git").exists()
    assert not [*files.describe_omissions()]


@pytest.mark.parametrize(("target", "advice"), [("new", "git add"), ("../new", "outside")])
def test_a_dockerfile_that_git_does_not_track_is_refused(root, target, advice):
    (root / "Prod").symlink_to(target)
    commit(root)
    write(root, target)
    with pytest.raises(InvalidRequest, match=advice):
        select(root, dockerfile="Prod")


def test_a_submodules_tracked_files_are_uploaded_if_codebuild_would_check_them_out(root):
    write(root, "lib/a.go")
    git(root / "lib", "init")
    commit(root / "lib")
    commit(root)
    write(root, "lib/.env", text=SECRET)
    without, files = select(root), select(root, submodules=True)
    assert [*(unpack(without) / "lib").iterdir()] == []
    assert "build.submodules" in next(without.describe_omissions())
    assert list_uploaded(files) == ["Dockerfile", "lib/a.go", "quorumshift.toml"]
    assert "lib/.env" in next(files.describe_omissions())
    shutil.rmtree(root / "lib/.git")
    with pytest.raises(InvalidRequest, match="git submodule update"):
        select(root, submodules=True)


def test_an_lfs_file_is_uploaded_if_codebuild_would_download_it(root):
    write(root, "model", text=POINTER)
    write(root, ".gitattributes", text="model filter=lfs")
    git(root, "-c", "filter.lfs.process=", "-c", "filter.lfs.required=false", "add", ".")
    with pytest.raises(InvalidRequest, match="git lfs pull"):
        select(root, lfs=True)
    write(root, "model", text="weights")
    assert (unpack(select(root, lfs=True)) / "model").read_text() == "weights"
    assert (unpack(select(root)) / "model").read_text() == POINTER


@pytest.mark.parametrize(("file_mode", "mode"), [("true", 0o644), ("false", 0o755)])
def test_a_file_has_the_mode_that_git_would_record(root, file_mode, mode):
    git(root, "config", "core.fileMode", file_mode)
    git(root, "update-index", "--chmod=+x", "Dockerfile")
    (root / "Dockerfile").chmod(0o600)
    assert (unpack(select(root)) / "Dockerfile").stat().st_mode & 0o777 == mode


def test_the_hash_changes_with_the_files_the_commit_and_the_settings_only(root):
    hashes = [select(root).compute_hash(), select(root, args={"A": "1"}).compute_hash()]
    write(root, "Dockerfile", text="FROM scratch")
    hashes.append(select(root).compute_hash())
    commit(root)
    hashes.append(select(root).compute_hash())
    write(root, ".env")
    (root / "Dockerfile").touch()
    assert (len({*hashes}), select(root).compute_hash()) == (4, hashes[-1])


def test_nothing_is_uploaded_if_git_cannot_say_what_it_tracks(tmp_path):
    write(tmp_path, "Dockerfile")
    write(tmp_path, ".git", text="gitdir: missing")
    with pytest.raises(InvalidRequest, match="cannot ask Git which files"):
        select(tmp_path)


def test_paths_start_at_the_repository_root_unless_only_the_first_image_is_built(tmp_path):
    write(tmp_path, "Dockerfile", "db/Dockerfile", "db/quorumshift.toml")
    git(tmp_path, "init")
    file = tmp_path / "db/quorumshift.toml"
    assert find_build_root(file, Build(repository=GITHUB)) == tmp_path
    assert find_build_root(file, Build(dockerfile="db/Dockerfile")) == tmp_path
    assert find_build_root(file, Build()) == tmp_path / "db"
