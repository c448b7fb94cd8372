"""The cluster in memory behind the API of ``examples/admin-apis/complete.toml``."""

from __future__ import annotations

from typing import Any
from urllib.parse import parse_qsl, urlsplit

from quorumshift.config.reading import load_raft
from quorumshift.servers.http.config import AdminApi
from quorumshift.servers.http.control import LEADER, MEMBERS, STATUS
from quorumshift.servers.http.mapped import MappedRaft
from tests.config.files import ROOT
from tests.servers.http.cluster import PATIENCE, PORT, Answer, HttpBench

EXAMPLES = ROOT / "examples" / "admin-apis"
COMPLETE = dict(load_raft(EXAMPLES / "complete.toml").http)


class MappedBench(HttpBench):
    """A change that was made before counts as ``wrong``: such an API may not stand that."""

    def __init__(self) -> None:
        super().__init__()
        self.control = MappedRaft(AdminApi(COMPLETE), PORT, timeout=PATIENCE)
        self._made: set[str] = set()

    def _respond(self, address: str, method: str, path: str, body: Any) -> Answer:
        url = urlsplit(path)
        given = {**dict(parse_qsl(url.query)), **(body or {})}
        node, host = given.get("node"), urlsplit(given.get("url", "")).hostname
        call = {
            "GET /admin/state": (STATUS, None),
            "POST /admin/join": (MEMBERS, {"address": host}),
            "POST /admin/promote": (f"{MEMBERS}/{node}/promote", None),
            "DELETE /admin/peer": (f"{MEMBERS}/{node}", None),
            "POST /admin/lead": (LEADER, {"id": node}),
        }[f"{method} {url.path}"]
        with self._lock:
            status, said = self._answer(address, method, *call)
        if status == 200:
            return status, _state(said)
        if status != 204:
            return 400 if status == 409 else 500, said
        if str(call) in self._made:
            self.wrong.append(AssertionError(f"repeated: {method} {path} {body}"))
        self._made.add(str(call))
        return 200, "fine"


def _state(said: dict[str, Any]) -> dict[str, Any]:
    urls = {one["id"]: f"tcp://{one['address']}:7000" for one in said["members"]}
    peers = [
        {"node": one["id"], "url": urls[one["id"]], "voter": one["role"] == "voter"}
        for one in said["members"]
    ]
    return {
        "node": said["id"],
        "cluster": said["cluster"],
        "raft": {
            "term": str(said["term"]),
            "leader": urls.get(said["leader"], ""),
            "last": said["lastIndex"],
            "applied": said["appliedIndex"],
        },
        "config": {"peers": peers, "index": said["appliedIndex"]},
    }
