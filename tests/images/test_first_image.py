"""The first image has the same files as the image of a pushed commit."""

import os
from pathlib import Path

import pytest

from infra.deployment.buildspec import make_buildspec
from quorumshift.config.deployment import Build
from tests.images.test_build_settings import project
from tests.install.test_build_files import SECRET, commit, git, select, write

__all__ = ["project"]

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DOCKERFILE = "FROM scratch\nCOPY . /app\nCOPY .git/HEAD /version\n"
DOCKERIGNORE = "**/.git*\n!.git/HEAD\ndocker\n**/*.pem\n"


def read_files(project, result):
    builder = project.builder
    container = builder.run("from", f"{builder.registry}/{project.repository}@{result.digest}")
    root = Path(builder.run("mount", container))
    return {
        str(path.relative_to(root)): (path.lstat().st_mode, path.is_file() and path.read_text())
        for path in root.rglob("*")
    }


def test_the_first_image_has_the_files_of_a_push(project, tmp_path, monkeypatch):
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    root, library = tmp_path / "orders", tmp_path / "protocol"
    for folder in (root, library):
        write(folder, "model.bin", text=f"weights of {folder.name}")
        git(folder, "init", "--quiet")
        git(folder, "lfs", "install", "--local")
        git(folder, "lfs", "track", "*.bin")
        commit(folder)
    write(root, "quorumshift.toml", "store/log.go", "certs/node.pem", "data/.gitkeep", "start")
    write(root, "docker/release", text=DOCKERFILE)
    write(root, ".dockerignore", text=DOCKERIGNORE)
    (root / "Dockerfile").symlink_to("docker/release")
    (root / "start").chmod(0o700)
    local_urls = ["-c", "protocol.file.allow=always"]
    git(root, *local_urls, "submodule", "add", library.as_uri(), "proto")
    git(root / "proto", "lfs", "install", "--local")
    git(root / "proto", "lfs", "pull")
    commit(root)
    write(root, ".env", "proto/.env", text=SECRET)
    settings = {"submodules": True, "lfs": True}

    s3 = project.world.client("s3")
    s3.create_bucket(Bucket=project.repository)
    s3.put_object(Bucket=project.repository, Key="upload", Body=select(root, **settings).pack())
    project.source = tmp_path / "upload"
    project.source.mkdir()
    buildspec = make_buildspec(Build(**settings), "x86_64", is_first=True)
    first = project.run(buildspec, "x86_64", SOURCE=f"s3://{project.repository}/upload", TAG="a")

    project.source = tmp_path / "clone"
    monkeypatch.setenv("GIT_LFS_SKIP_SMUDGE", "1")  # CodeBuild clones only the pointers
    git(tmp_path, *local_urls, "clone", "--recurse-submodules", root.as_uri(), project.source)
    git(project.source, "checkout", "--detach")
    pushed = project.build(**settings)

    files = read_files(project, first)
    assert files == read_files(project, pushed)
    assert files["version"][1].strip() == git(root, "rev-parse", "HEAD")
    assert files["app/model.bin"][1] == "weights of orders"
    assert files["app/proto/model.bin"][1] == "weights of protocol"
    assert {"app/store/log.go", "app/data"} <= files.keys()
    assert files.keys().isdisjoint({"app/.env", "app/proto/.env", "app/certs/node.pem"})
