"""Reads a ``ServerState`` from the body of ``/raft/status``, whatever its HTTP status."""

from collections.abc import Mapping

from quorumshift.adapters.connection import LONGEST_TEXT
from quorumshift.domain.cluster.server_state import Package, ServerState, Shortage, Stuck


def read_server_state(body: Mapping[str, object]) -> ServerState:
    """Leave out any malformed field. Backups, repairs and the fix's deployment need the rest of the
    status."""
    halted = body.get("halted")
    stuck = next((one for one in Stuck if one == body.get("stuck")), None)
    term, index = _read_count(body.get("lastTerm")), _read_count(body.get("lastIndex"))
    return ServerState(
        package=_read_package(body.get("package")),
        restarts=_read_count(body.get("restarts")) or 0,
        full=next((one for one in Shortage if one == body.get("full")), None),
        halted_at=(_read_count(halted.get("index")) or None) if isinstance(halted, dict) else None,
        is_halt_unacknowledged=isinstance(halted, dict) and halted.get("unacknowledged") is True,
        stuck=stuck,
        stuck_id=_read_text(body.get("id")) if stuck else "",
        stuck_log=(term, index) if stuck and term is not None and index is not None else (),
    )


def _read_package(value: object) -> Package | None:
    if not isinstance(value, dict):
        return None
    language, version = _read_text(value.get("language")), _read_text(value.get("version"))
    return Package(language, version) if language and version else None


def _read_text(value: object) -> str:
    is_valid = isinstance(value, str) and len(value) <= LONGEST_TEXT and value.isprintable()
    return str(value) if is_valid else ""


def _read_count(value: object) -> int | None:
    return value if type(value) is int and value >= 0 else None
