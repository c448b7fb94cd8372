"""How long a function takes from its start to its first observation of etcd, with TLS and without.

The etcds are real. AWS is a server here that speaks HTTPS, and botocore loads all its authorities
for each client, as it does in Lambda: the secret costs the function with TLS one client more.
"""

from __future__ import annotations

import contextlib
import json
import statistics
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from botocore.httpsession import DEFAULT_CA_BUNDLE

from quorumshift.names import module
from quorumshift.states import VERIFY_RAFT
from tests.sample import SETTINGS
from tests.servers.etcd.cluster import ROOT_USER, Authority, EtcdBench

STATE = VERIFY_RAFT
"""Of all that ask nodes, it needs the fewest clients. So TLS weighs most here."""
TIMES = 21
MOST = 1.25
_HERE = "127.0.0.1"
_LOOK = """import {module}
from tasks.wiring import client, wiring
client("ecs").list_tasks()
view = wiring().raft.observe({voters!r})
assert view.membership.value == "confirmed" and not view.unsupported, view"""


def measure(
    folder: Path, seconds: Callable[[str, Mapping[str, str]], float]
) -> tuple[float, float]:
    """Medians without and with TLS, taken in turns. ``seconds``: runs this code from the package of
    ``STATE`` with these variables, and reports its processor time."""
    with (
        contextlib.closing(EtcdBench(folder / "plain")) as plain,
        contextlib.closing(EtcdBench(folder / "secured", secured=True)) as secured,
    ):
        plain.wait_ready()
        secured.wait_ready()
        assert secured.authority
        tls = replace(SETTINGS, raft_tls="verify-full", raft_secret="nodes")
        with _aws(secured.authority, folder / "authorities.pem") as aws:
            arms = [
                (_LOOK.format(module=module(STATE), voters=etcd.voters), aws | known.environment())
                for etcd, known in ((plain, SETTINGS), (secured, tls))
            ]
            taken = [[seconds(*arm) for arm in arms] for _ in range(TIMES)]
    without, with_tls = map(statistics.median, zip(*taken, strict=True))
    return without, with_tls


@contextlib.contextmanager
def _aws(authority: Authority, bundle: Path) -> Iterator[dict[str, str]]:
    """The variables that lead to a server with one answer, which fits both calls."""
    secret = json.dumps(asdict(authority.credentials(**ROOT_USER)))
    answer = json.dumps({"taskArns": [], "Name": "nodes", "SecretString": secret}).encode()
    bundle.write_bytes(Path(DEFAULT_CA_BUNDLE).read_bytes() + authority.file.read_bytes())

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            self.rfile.read(int(self.headers["Content-Length"]))
            self.send_response_only(200)
            self.send_header("Content-Type", "application/x-amz-json-1.1")
            self.send_header("x-amzn-RequestId", "1")
            self.send_header("Content-Length", str(len(answer)))
            self.end_headers()
            self.wfile.write(answer)

    with HTTPServer((_HERE, 0), Handler) as server:
        server.socket = authority.server(_HERE).wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield {
                "AWS_ENDPOINT_URL": f"https://{_HERE}:{server.server_port}",
                "AWS_CA_BUNDLE": str(bundle),
                "AWS_ACCESS_KEY_ID": "none",
                "AWS_SECRET_ACCESS_KEY": "none",
            }
        finally:
            server.shutdown()
