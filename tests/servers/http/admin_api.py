"""Serves the in-memory cluster through the admin API of ``examples/admin-apis/complete.toml``."""

from typing import Any
from urllib.parse import parse_qsl, urlsplit

from quorumshift.config.reading import load_raft
from quorumshift.servers.http.config import AdminApi
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from quorumshift.servers.http.mapped import MappedRaft
from tests.config.files import ROOT
from tests.servers.http.cluster import PORT, REQUEST_TIMEOUT, Answer, HttpBench

EXAMPLES = ROOT / "examples" / "admin-apis"
COMPLETE = dict(load_raft(EXAMPLES / "complete.toml").http)


class MappedBench(HttpBench):
    """Translates the custom admin API to the standard one. A repeated change is recorded in
    ``wrong``, because a custom API may not be idempotent."""

    def __init__(self) -> None:
        super().__init__()
        self.control = MappedRaft(AdminApi(COMPLETE), PORT, timeout=REQUEST_TIMEOUT)
        self._made: set[str] = set()

    def _respond(self, address: str, method: str, path: str, body: Any) -> Answer:
        url = urlsplit(path)
        arguments = {**dict(parse_qsl(url.query)), **(body or {})}
        node, host = arguments.get("node"), urlsplit(arguments.get("url", "")).hostname
        call = {
            "GET /admin/state": (STATUS, None),
            "POST /admin/join": (MEMBERS, {"address": host}),
            "POST /admin/promote": (f"{MEMBERS}/{node}/promote", None),
            "DELETE /admin/peer": (f"{MEMBERS}/{node}", None),
            "POST /admin/lead": (LEADER, {"id": node}),
        }[f"{method} {url.path}"]
        with self._lock:
            status, response = self._answer(address, method, *call)
        if status == 200:
            return status, _convert_to_admin_state(response)
        if status != 204:
            return 400 if status == 409 else 500, response
        if str(call) in self._made:
            self.wrong.append(AssertionError(f"repeated: {method} {path} {body}"))
        self._made.add(str(call))
        return 200, "fine"


def _convert_to_admin_state(status: dict[str, Any]) -> dict[str, Any]:
    urls = {member["id"]: f"tcp://{member['address']}:7000" for member in status["members"]}
    peers = [
        {"node": member["id"], "url": urls[member["id"]], "voter": member["role"] == "voter"}
        for member in status["members"]
    ]
    return {
        "node": status["id"],
        "cluster": status["cluster"],
        "raft": {
            "term": str(status["term"]),
            "leader": urls.get(status["leader"], ""),
            "last": status["lastIndex"],
            "applied": status["appliedIndex"],
        },
        "config": {"peers": peers, "index": status["appliedIndex"]},
    }
