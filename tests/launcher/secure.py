"""Provides the tasks of a service that has ``raft.secure``, and its clients."""

from __future__ import annotations

import contextlib
import ssl
import threading

from quorumshift.adapters.connection import PLAIN, CallFailed, Security
from quorumshift.adapters.http import post
from quorumshift.adapters.new_secrets import build_admin_secret, build_client_secret
from quorumshift.config.secure import ADMIN_VARIABLES, CLIENT_VARIABLES
from quorumshift_rehearsal.programs.etcd import build_loopback_tls_variables
from tests.launcher.tasks import b64
from tests.rehearsal.fleet import PEERS

PORT = 8080


def build_secure_variables(version=""):
    """Return what a task gets from newly filled secrets."""
    admin = build_admin_secret()
    client = build_client_secret(f"https://{PEERS}:{PORT}", admin["ca"])
    return {
        **{variable: admin[key] for variable, key in ADMIN_VARIABLES.items()},
        **{variable: client[key] for variable, key in CLIENT_VARIABLES.items()},
        **build_loopback_tls_variables(version),
    }


class Application:
    """A JSON client that verifies each task as the service's name, as strictly as Python 3.13."""

    def __init__(self, ca, username, password, name=PEERS, port=PORT):
        self.username, self.password, self._port = username, password, port
        tls = ssl.create_default_context(cadata=ca)
        tls.verify_flags |= ssl.VERIFY_X509_STRICT
        self.anonymous = Security(tls, name)

    @classmethod
    def of(cls, variables):
        names = "QUORUMSHIFT_TLS_CA", "QUORUMSHIFT_CLIENT_USER", "QUORUMSHIFT_CLIENT_PASSWORD"
        return cls(*(variables[name] for name in names))

    def call(self, address, path, **body):
        """Log in, and make one request. Return the first response that isn't a success."""
        login = {"name": self.username, "password": self.password}
        response = post(address, self._port, "/v3/auth/authenticate", login, 20, self.anonymous)
        if not response.ok:
            return response
        security = Security(self.anonymous.tls, self.anonymous.name, response.body["token"])
        return post(address, self._port, path, body, 20, security)

    def can_write(self, address, key="from-the-application"):
        with contextlib.suppress(CallFailed):
            return self.call(address, "/v3/kv/put", key=b64(key)).ok
        return False


@contextlib.contextmanager
def anonymous_client(tls, list_addresses, port=PORT, pause_seconds=0.02):
    """Keep trying to read and write without a login, with and without TLS. Afterwards, check that
    etcd itself has refused some attempts, and that none succeeded."""
    done, responses = threading.Event(), []
    everything = {"key": b64("\0"), "range_end": b64("\0"), "serializable": True}
    requests = (("/v3/kv/put", {"key": b64("intruder")}), ("/v3/kv/range", everything))

    def try_task(address):
        for security in (tls, PLAIN):
            for path, body in requests:
                with contextlib.suppress(CallFailed):
                    responses.append(post(address, port, path, body, 0.5, security))

    def keep_trying():
        while not done.wait(pause_seconds):
            for address in list_addresses():
                try_task(address)

    thread = threading.Thread(target=keep_trying, daemon=True)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()
    assert not [response for response in responses if response.ok]
    assert any("user name is empty" in response.message for response in responses)
