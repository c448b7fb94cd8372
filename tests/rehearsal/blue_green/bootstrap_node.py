"""A task that serves the bootstrap port, and then reports a healthy cluster of the named nodes."""

import json
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from awsstage.core.processes import die_with_parent
from awsstage.core.task_metadata import own_address

HEALTH_PORT, RAFT_PORT, BOOTSTRAP_PORT = 8080, 8081, 2381


class Node(BaseHTTPRequestHandler):
    me: dict[str, str]
    accepted: dict | None = None

    def do_GET(self):
        if self.path != "/raft/status":
            return self.answer(200, {})
        if not self.accepted:
            return self.answer(200, {"members": []})
        members = [
            {"id": node["node"], "address": node["address"], "role": "voter"}
            for node in self.accepted["nodes"]
        ]
        status = {"id": self.me["node"], "cluster": self.accepted["cluster"], "members": members}
        log = {"term": 1, "lastIndex": 1, "appliedIndex": 1, "membersCommitted": True}
        return self.answer(200, status | log | {"leader": members[0]["id"]})

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path == "/member":
            return self.answer(200, {"node": self.me["node"], "data": bool(self.accepted)})
        if self.me not in body["nodes"] or self.accepted not in (None, body):
            return self.answer(409, {"error": "not a bootstrap node"})
        Node.accepted = body
        return self.answer(202, {})

    def answer(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    def log_message(self, format, *args):
        """Suppress the access log."""


if __name__ == "__main__":
    die_with_parent()
    address = own_address()
    Node.me = {"address": address, "node": uuid.uuid4().hex}
    for port in (HEALTH_PORT, RAFT_PORT, BOOTSTRAP_PORT):
        threading.Thread(target=ThreadingHTTPServer((address, port), Node).serve_forever).start()
