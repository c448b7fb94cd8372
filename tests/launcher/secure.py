"""Provides the tasks of a service that has ``raft.secure``, and its clients."""

import contextlib
import ssl
import threading
from dataclasses import replace

from quorumshift.adapters.access import NodeCredentials, build_tls_context
from quorumshift.adapters.connection import PLAIN, CallFailed, Closed, Security
from quorumshift.adapters.http import post
from quorumshift.adapters.new_secrets import (
    add_certificate,
    build_admin_secret,
    build_client_secret,
)
from quorumshift.config.secure import (
    ADMIN_VARIABLES,
    CLIENT_CERTIFICATES_VARIABLE,
    CLIENT_VARIABLES,
)
from quorumshift_rehearsal.credentials import Credentials
from quorumshift_rehearsal.programs.etcd import build_loopback_tls_variables
from tests.launcher.tasks import b64
from tests.rehearsal.fleet import PEERS

PORT = 8080


def build_secure_variables(version="", *, requires_certificates=True):
    """Return what a task gets from newly filled secrets."""
    admin = build_admin_secret()
    client = build_client_secret(f"https://{PEERS}:{PORT}", admin)
    return {
        **{variable: admin[key] for variable, key in ADMIN_VARIABLES.items()},
        **{variable: client[key] for variable, key in CLIENT_VARIABLES.items()},
        **({CLIENT_CERTIFICATES_VARIABLE: "true"} if requires_certificates else {}),
        **build_loopback_tls_variables(version),
    }


def read_admin_secret(variables):
    """Return the admin secret of the service whose tasks have these variables."""
    admin = {key: variables[variable] for variable, key in ADMIN_VARIABLES.items()}
    return add_certificate(admin | {"username": "root"}, admin)


def read_client_secret(variables):
    """Likewise, its client secret."""
    admin = read_admin_secret(variables)
    login = {key: variables[variable] for variable, key in CLIENT_VARIABLES.items()}
    return add_certificate(
        login | {"endpoint": f"https://{PEERS}:{PORT}", "ca": admin["ca"]}, admin
    )


def build_tls(secret):
    """Return a client's TLS context, which verifies as strictly as Python 3.13."""
    tls = build_tls_context(
        NodeCredentials(secret["ca"], secret.get("certificate", ""), secret.get("key", ""))
    )
    tls.verify_flags |= ssl.VERIFY_X509_STRICT
    return tls


def write_pem_files(secret, folder):
    """Write a secret's certificates, and return the options ``cacert``, ``cert`` and ``key``."""
    folder.mkdir(exist_ok=True)
    credentials = Credentials(secret["ca"], secret.get("certificate", ""), secret.get("key", ""))
    variables = credentials.write_etcdctl_variables(folder)
    return {name.removeprefix("ETCDCTL_").lower(): file for name, file in variables.items()}


class Application:
    """A JSON client that has a ``secret``, and verifies each task as the service's name."""

    def __init__(self, secret, name=PEERS, port=PORT):
        self.username, self.password, self._port = secret["username"], secret["password"], port
        self.without_login = Security(build_tls(secret), name)
        self.stranger = Security(build_tls({"ca": secret["ca"]}), name)

    @classmethod
    def of(cls, variables):
        return cls(read_client_secret(variables))

    def log_in(self, address):
        login = {"name": self.username, "password": self.password}
        return post(address, self._port, "/v3/auth/authenticate", login, 20, self.without_login)

    def is_refused(self, address):
        """Whether the launcher refuses a login. When it notices that the user was deleted, it
        closes the user's connections, which may include that of a login in progress."""
        with contextlib.suppress(Closed):
            return self.log_in(address).status == 403
        return False

    def call(self, address, path, **body):
        """Log in, and make one request. Return the first response that isn't a success."""
        if not (response := self.log_in(address)).ok:
            return response
        security = replace(self.without_login, token=response.body["token"])
        return post(address, self._port, path, body, 20, security)

    def can_write(self, address, key="from-the-application"):
        with contextlib.suppress(CallFailed):
            return self.call(address, "/v3/kv/put", key=b64(key)).ok
        return False


@contextlib.contextmanager
def anonymous_client(application, list_addresses, port=PORT, pause_seconds=0.02):
    """Keep trying to read and write without a login: in plain text, with TLS, and with the
    application's certificate. Check that etcd itself refused some attempts, and none succeeded."""
    done, responses = threading.Event(), []
    everything = {"key": b64("\0"), "range_end": b64("\0"), "serializable": True}
    requests = (("/v3/kv/put", {"key": b64("intruder")}), ("/v3/kv/range", everything))

    def try_task(address):
        for security in (application.without_login, application.stranger, PLAIN):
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
    assert any(is_refused_by_etcd(response) for response in responses)


def is_refused_by_etcd(response):
    """If it requires certificates, etcd may take the launcher's for a user without a name."""
    return any(words in response.message for words in ("user name is empty", "permission denied"))
