"""Runs Valkey and MongoDB as a team would: with a password, a volume, and no check containers.

A bad version starts and responds to pings, but has the wrong secret for its peers.
"""

import json
import os
from pathlib import Path

from quorumshift_rehearsal.stock.base import OWN_ADDRESS

INSTALLED = Path(os.environ.get("QUORUMSHIFT_TEST_SERVERS", "/nonexistent"))
PASSWORD = "made-up/p@ss"

_SENTINEL = """
import hashlib, subprocess, sys, time
server, name, peers = sys.argv[1], os.environ["NODE"], os.environ["PEERS"].split()
password = os.environ["REDISCLI_AUTH"] = os.environ["REDIS_PASSWORD"]
def ask(host, port, *words):
    command = [f"{server}-cli", "-h", host, "-p", str(port), *words]
    return subprocess.run(command, capture_output=True, text=True).stdout.partition("\\n")[0]
def find_primary():
    for peer in peers:
        named = ask(peer, 26379, "sentinel", "get-master-addr-by-name", "shop")
        if named and ask(named, 6379, "role") == "master":
            return named
    time.sleep(1)
primary = peers[0].startswith(name) and not os.path.exists(f"/srv/{name}") and address
while not primary:
    primary = find_primary()
os.makedirs(f"/srv/{name}", exist_ok=True)
with open("sentinel.conf", "w") as file:
    file.write(f'''bind {address}
sentinel announce-ip {address}
sentinel myid {hashlib.sha1(name.encode()).hexdigest()}
sentinel monitor shop {primary} 6379 2
sentinel auth-pass shop {password}
sentinel down-after-milliseconds shop 5000
sentinel failover-timeout shop 10000
protected-mode no
''')
subprocess.Popen([f"{server}-server", "sentinel.conf", "--sentinel"])
os.execvp(f"{server}-server", [
    f"{server}-server", "--bind", address, "--replica-announce-ip", address,
    "--dir", f"/srv/{name}", "--appendonly", "yes", "--requirepass", password,
    "--masterauth", os.environ.get("WRONG_SECRET", password),
    "--repl-diskless-sync-delay", "10",  # so long a new replica only answers pings
    *["--replicaof", primary, "6379"] * (primary != address)])
"""
_MONGOD = """
folder = "/srv/" + os.environ["NODE"]
os.makedirs(folder, exist_ok=True)
with open(os.open("key", os.O_WRONLY | os.O_CREAT, 0o600), "w") as file:
    file.write(os.environ.get("WRONG_SECRET", "madeupkey"))
os.execvp("mongod", [
    "mongod", "--replSet", "shop", "--bind_ip", address, "--dbpath", folder, "--keyFile", "key",
    "--nounixsocket", "--quiet", "--wiredTigerCacheSizeGB", "0.25", "--oplogSize", "50",
    "--setParameter", "diagnosticDataCollectionEnabled=false",
    "--setParameter", "shutdownTimeoutMillisForSignaledShutdown=3000"])
"""


class Valkey:
    name = repository = "valkey"
    package, versions = "valkey-server", ("9.0.3", "9.1.0")
    ports, password_variable = (6379, 26379), "REDIS_PASSWORD"
    entrypoint = OWN_ADDRESS + _SENTINEL

    def image_variables(self, folder):
        return {}

    def node(self, name, hosts, volume):
        return {"NODE": name, "PEERS": " ".join(hosts.values())}

    def connect(self, hosts, wait):
        import valkey

        self.errors = (valkey.ValkeyError, OSError)
        sentinels = valkey.Sentinel([(host, 26379) for host in hosts], socket_timeout=5)
        self._client = sentinels.master_for("shop", password=PASSWORD)

        def know_all():
            views = [sentinel.sentinel_master("shop") for sentinel in sentinels.sentinels]
            peer_counts = {(view["num-slaves"], view["num-other-sentinels"]) for view in views}
            return peer_counts == {(2, 2)} and self.write(-1, replicas=2)

        wait(know_all, "two replicas and three Sentinels")

    def write(self, number, replicas=1):
        """Return the primary's run ID if enough replicas acknowledged the write."""
        pipeline = self._client.pipeline(transaction=False)
        _, copies, server = pipeline.set(number, "x").wait(replicas, 2000).info("server").execute()
        return copies >= replicas and server["run_id"]

    def stored(self):
        return {int(key) for key in self._client.scan_iter(count=1000)}


class MongoDb:
    name, repository = "mongodb", "mongo"
    package, versions = "mongodb", ("8.3.7", "8.3.7")
    ports, password_variable = (27017,), "MONGO_INITDB_ROOT_PASSWORD"
    entrypoint = OWN_ADDRESS + _MONGOD

    def image_variables(self, folder):
        """Disable mongosh's telemetry, and avoid ``/tmp``, which all the tasks share."""
        quiet = {"forceDisableTelemetry": True, "updateURL": "", "snippetIndexSourceURLs": ""}
        (file := folder / "mongosh.conf").write_text(f"mongosh: {json.dumps(quiet)}")
        return {
            "TMPDIR": ".",
            "MONGOSH_GLOBAL_CONFIG_FILE_FOR_TESTING": str(file),
            "MONGOSH_FORCE_DISABLE_TELEMETRY_FOR_TESTING": "1",
        }

    def node(self, name, hosts, volume):
        return {"NODE": name, "MONGO_INITDB_ROOT_USERNAME": "team"}

    def connect(self, hosts, wait):
        import pymongo

        self.errors = pymongo.errors.PyMongoError
        members = [{"_id": number, "host": host} for number, host in enumerate(hosts)]
        with pymongo.MongoClient(hosts[0], directConnection=True) as first:
            replica_set = {"_id": "shop", "members": members}
            wait(lambda: first.admin.command("replSetInitiate", replica_set), "the replica set")
        with pymongo.MongoClient(hosts, serverSelectionTimeoutMS=300_000) as anonymous:
            anonymous.admin.command("createUser", "team", pwd=PASSWORD, roles=["root"])
        self._client = pymongo.MongoClient(hosts, username="team", password=PASSWORD, w="majority")
        wait(lambda: self.write(-1) and len(self._client.secondaries) == 2, "two secondaries")

    def write(self, number):
        """Return the primary's election, once a majority has acknowledged the write."""
        self._client.shop.rows.insert_one({"number": number})
        return self._client.admin.command("hello").get("electionId")

    def stored(self):
        return {row["number"] for row in self._client.shop.rows.find()}


SERVERS = {server.name: server for server in (Valkey, MongoDb)}
