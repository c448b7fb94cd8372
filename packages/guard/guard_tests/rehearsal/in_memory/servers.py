"""Hazelcast and Keycloak, each as one ECS service that holds two copies of the data in memory.

A node finds its peers in ``PEERS``, a fixed list of loopback addresses. The guard checks the
first of a server's ``ports``. ``mistake`` is a variable with which a node starts but can't join.
"""

import contextlib
import http.client
import json
import re
from pathlib import Path
from urllib.parse import urlencode

from guard_tests.rehearsal.without_http.servers import INSTALLED, PASSWORD
from quorumshift_rehearsal.database.server import Database
from quorumshift_rehearsal.stock.base import request_json

HERE = Path(__file__).parent
CHEAP_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Djava.io.tmpdir=."
MAX_TASKS = 12


def send_request(address, port, path, form=None):
    """Send a GET request, or POST a form. Returns the status and the body."""
    headers = {"Content-Type": "application/x-www-form-urlencoded"}
    with contextlib.closing(http.client.HTTPConnection(address, port, timeout=60)) as connection:
        connection.request("POST" if form else "GET", path, form and urlencode(form), headers)
        response = connection.getresponse()
        return response.status, response.read().decode()


class Hazelcast:
    """The open-source edition has no rolling upgrades, so the good version is a rebuilt image."""

    name, versions, ports = "hazelcast", ("5.7.0", "5.7.0"), (5701,)
    percentages = (66, 100)
    entries = 1000
    node_minutes = 3
    mistake = ("HZ_CLUSTERNAME", "mistyped")
    entrypoint = """
os.execvp("java", [
    "java", *os.environ["JAVA_OPTS"].split(), f"-Dhazelcast.local.localAddress={address}",
    f"-Dpeers={os.environ['PEERS']}", "com.hazelcast.core.server.HazelcastMemberStarter"])
"""

    def __init__(self, world, exits):
        self._peers = ",".join(f"{world.block.task(number)}:5701" for number in range(MAX_TASKS))

    def image_variables(self, version):
        return {
            "CLASSPATH": f"{INSTALLED}/hazelcast-{version}/*",
            "JAVA_OPTS": f"{CHEAP_JVM} -Xmx192m -Dhazelcast.config={HERE}/hazelcast.yaml",
            "HZ_PHONE_HOME_ENABLED": "false",
        }

    def pool(self, host, count):
        return {"PEERS": self._peers}

    def count_members(self, address):
        if send_request(address, 5701, "/hazelcast/health/ready")[0] != 200:
            return 0
        return request_json(address, 5701, "/hazelcast/health")["clusterSize"]

    def write(self, address, number):
        path = f"/hazelcast/rest/maps/orders/{number}"
        assert send_request(address, 5701, path, {"order": number})[0] == 200

    def is_intact(self, address, number):
        path = f"/hazelcast/rest/maps/orders/{number}"
        return send_request(address, 5701, path) == (200, f"order={number}")


class Keycloak:
    """Its sessions exist only in memory, because ``scripts/servers.sh`` turns persistence off."""

    name, versions, ports = "keycloak", ("26.7.0", "26.7.3"), (9000, 8080, 7800)
    percentages = (100, 134)
    entries = 30
    node_minutes = 4
    mistake = ("KC_CACHE_EMBEDDED_MTLS_ENABLED", "false")
    entrypoint = """
os.environ.update(KC_HTTP_HOST=address, KC_CACHE_EMBEDDED_NETWORK_BIND_ADDRESS=address)
script = os.environ["KEYCLOAK"] + "/bin/kc.sh"
os.execv(script, [script, "start", "--optimized"])
"""

    def __init__(self, world, exits):
        self._peers = ",".join(f"{world.block.task(number)}[7800]" for number in range(MAX_TASKS))
        self._refresh_tokens = {}
        self._database = Database(world, world.block.database, tls_only=False)
        exits.callback(self._database.stop)
        self._database.start()

    def image_variables(self, version):
        login = self._database.secret()
        return {
            "KEYCLOAK": f"{INSTALLED}/keycloak-{version}",
            "JAVA_OPTS": f"{CHEAP_JVM} -Xms256m -Xmx384m",
            "KC_CACHE_CONFIG_FILE": f"{HERE}/cache-ispn.xml",
            "KC_DB_URL": f"jdbc:postgresql://{login['host']}/{login['dbname']}?sslmode=disable",
            "KC_DB_USERNAME": login["username"],
            "KC_DB_PASSWORD": login["password"],
            "KC_BOOTSTRAP_ADMIN_USERNAME": "team",
            "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD,
        }

    def pool(self, host, count):
        return {
            "PEERS": self._peers,
            "KC_HOSTNAME": "http://localhost",
            "KC_HTTP_ENABLED": "true",
            "KC_METRICS_ENABLED": "true",
        }

    def count_members(self, address):
        if send_request(address, 9000, "/health/ready")[0] != 200:
            return 0
        _, metrics = send_request(address, 9000, "/metrics")
        return float(re.search(r"(?m)^vendor_cluster_size\S* (.*)", metrics)[1])

    def write(self, address, number):
        """Log in, which starts a session."""
        login = {"grant_type": "password", "username": "team", "password": PASSWORD}
        assert self._request_tokens(address, number, login)

    def is_intact(self, address, number):
        """A refresh succeeds only while the session exists."""
        refresh = {"grant_type": "refresh_token", "refresh_token": self._refresh_tokens[number]}
        return self._request_tokens(address, number, refresh)

    def _request_tokens(self, address, number, grant):
        path = "/realms/master/protocol/openid-connect/token"
        status, body = send_request(address, 8080, path, {"client_id": "admin-cli", **grant})
        if status == 200:
            self._refresh_tokens[number] = json.loads(body)["refresh_token"]
        return status == 200


SERVERS = {server.name: server for server in (Hazelcast, Keycloak)}
