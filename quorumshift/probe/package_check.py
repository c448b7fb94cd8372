"""The part of ``raft check`` that compares ``quorumshift.toml`` with the nodes' package."""

from pathlib import Path

from quorumshift import registry
from quorumshift.config import load
from quorumshift.config.packages import list_package_conflicts
from quorumshift.doctor.checks import Checklist, Group
from quorumshift.domain.cluster.observation import RaftView
from quorumshift.domain.errors import QuorumshiftError


def check_package_settings(view: RaftView, file: Path) -> list[Group]:
    """Return a failed group if a node runs a package that can't follow the file's settings."""
    if not any(server.package for server in view.servers.values()):
        return []
    try:
        configuration = load(file)
    except QuorumshiftError:  # the read-only checks need no file, and --change reports this
        return []
    is_own_code = registry.server_kind(configuration.raft.dialect).is_own_code
    if not (is_own_code and (conflicts := list(list_package_conflicts(configuration)))):
        return []
    checks = Checklist(f"what {file.name} asks of the package")
    problems, fixes = zip(*conflicts, strict=True)
    checks.fail("settings", "; ".join(problems), "; ".join(fixes))
    return [checks.group()]
