"""Tests the complete configuration in docs/blue-green/getting-started.md."""

from quorumshift.cli.main import main
from quorumshift.config import load
from tests.docs.blocks import iter_code_blocks

PAGE = "docs/blue-green/getting-started.md"


def test_the_example_matches_what_init_writes_apart_from_the_environment(tmp_path, monkeypatch):
    """A reader may paste the example, so it must not lack any of the starter's safeguards."""
    monkeypatch.chdir(tmp_path)
    arguments = "init --server etcd --name orders --email on-call@example.com"
    assert main(arguments.split()) == 0
    (block,) = (one for one in iter_code_blocks() if (one.page, one.language) == (PAGE, "toml"))
    example = tmp_path / "example.toml"
    example.write_text(block.text, encoding="utf-8")
    assert load(example) == load(
        tmp_path / "quorumshift.toml", {"environment.name": "staging", "service.id": ""}
    )
