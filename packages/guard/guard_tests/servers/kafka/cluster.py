"""A real Kafka cluster with TLS, SASL and ACLs, on loopback addresses.

Node 1 is only a controller, nodes 2 and 3 have both roles, and node 4 is only a broker.
"""

import contextlib
import subprocess
import time

import trustme
from cryptography.hazmat.primitives import serialization
from kafka.protocol.admin import (
    AlterPartitionReassignmentsRequest,
    CreateAclsRequest,
    CreateTopicsRequest,
)

from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift_guard.servers.kafka import KIND
from quorumshift_guard.servers.kafka.client import KafkaClient
from quorumshift_guard.servers.kafka.config import KafkaOptions
from quorumshift_guard.servers.kafka.control import KafkaNodes
from quorumshift_rehearsal.stock.kafka import JVM, SERVER

ROLES = {1: "controller", 2: "broker,controller", 3: "broker,controller", 4: "broker"}
PORTS = {"CLIENT": 9092, "ADMIN": 9093, "INTERNAL": 9094, "CONTROLLER": 9095}
PASSWORD = "correct-horse"
_TOPIC, _CLUSTER, _DESCRIBE, _DESCRIBE_CONFIGS = 2, 4, 8, 10
_ON_CLUSTER = [
    (_CLUSTER, "kafka-cluster", _DESCRIBE),
    (_CLUSTER, "kafka-cluster", _DESCRIBE_CONFIGS),
]
_ON_TOPICS = [(_TOPIC, "*", _DESCRIBE), (_TOPIC, "*", _DESCRIBE_CONFIGS)]
GRANTS = {
    "guard": [*_ON_CLUSTER, *_ON_TOPICS],
    "no_cluster": _ON_TOPICS,
    "no_cluster_configs": [_ON_CLUSTER[0], *_ON_TOPICS],
    "no_topics": _ON_CLUSTER,
    "no_topic_configs": [*_ON_CLUSTER, _ON_TOPICS[0]],
}
"""Each user's ACLs. ``guard`` has all required permissions, and each other user lacks some."""
_SECURITY = "org.apache.kafka.common.security"


class RealCluster:
    def __init__(self, folder, block):
        self.folder = folder
        self.addresses = {node: block.task(node) for node in ROLES}
        self.processes = {}
        ca = trustme.CA()
        self.ca = ca.cert_pem.bytes().decode()
        issued = ca.issue_cert(*self.addresses.values())
        key = serialization.load_pem_private_key(issued.private_key_pem.bytes(), None)
        pkcs8 = key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
        (folder / "server.pem").write_bytes(pkcs8 + issued.cert_chain_pems[0].bytes())

    def start(self):
        scram = [f"--add-scram=SCRAM-SHA-{n}=[name=guard,password={PASSWORD}]" for n in (256, 512)]
        for node in ROLES:
            (self.folder / f"{node}.properties").write_text(self._configure(node))
            options = ("-t", "cXVvcnVtc2hpZnQtdGVzdA", "-c", f"{node}.properties", *scram)
            self._run(node, "kafka.tools.StorageTool", "format", *options)
        assert [process.wait() for process in self.processes.values()] == [0] * len(ROLES)
        for node in ROLES:
            self.start_node(node)
        self.wait_for(
            are_all_nodes_releasable, KafkaNodes(self._superuser(), KIND.full_capabilities)
        )
        self._create_topics({"orders": ([2, 3, 4], 2), "scratch": ([2], 1)})
        self._grant_permissions()
        self.wait_for(are_all_nodes_releasable)

    def start_node(self, node):
        self._run(node, "kafka.Kafka", f"{node}.properties")

    def kill(self, *nodes):
        for node in nodes or self.processes:
            self.processes[node].kill()
            self.processes[node].wait()

    @contextlib.contextmanager
    def without(self, *nodes):
        """Kill these nodes, and restart them when the context exits."""
        self.kill(*nodes)
        try:
            yield
        finally:
            for node in nodes:
                self.start_node(node)
            self.wait_for(are_all_nodes_releasable)

    def connect(self, username="guard", mechanism="PLAIN", *, tls=True, **secret):
        credentials = NodeCredentials(
            **{"ca": self.ca, "username": username, "password": PASSWORD} | secret
        )
        access = Access(lambda: credentials, tls=tls)
        client = KafkaClient(9092, 9093, KafkaOptions(sasl_mechanism=mechanism), access)
        return KafkaNodes(client, KIND.full_capabilities)

    def observe(self, nodes=None):
        tasks = [
            Task(
                address,
                address,
                Colour.BLUE,
                ready=True,
                locked_until=1.0,
                volumes=("/proc/self/cwd",),
            )
            for address in self.addresses.values()
        ]
        return (nodes or self.connect()).observe_tasks(tasks)

    def wait_for(self, condition, nodes=None):
        deadline = time.monotonic() + 240
        while not condition(view := self.observe(nodes)):
            assert time.monotonic() < deadline, view
            time.sleep(0.5)
        return view

    def reassign(self, topic, replicas):
        request = AlterPartitionReassignmentsRequest
        kind = request.ReassignableTopic
        partition = kind.ReassignablePartition(partition_index=0, replicas=replicas)
        topics = [kind(name=topic, partitions=[partition])]
        response = self._change(request(version=0, timeout_ms=10_000, topics=topics))
        assert response.responses[0].partitions[0].error_code == 0

    def _superuser(self):
        return KafkaClient(PORTS["INTERNAL"], PORTS["CONTROLLER"], KafkaOptions(), Access())

    def _change(self, request):
        with self._superuser().open(self.addresses[2], PORTS["INTERNAL"]) as connection:
            return connection.call(request)

    def _create_topics(self, topics):
        kind = CreateTopicsRequest.CreatableTopic
        wanted = [
            kind(
                name=name,
                num_partitions=-1,
                replication_factor=-1,
                assignments=[kind.CreatableReplicaAssignment(partition_index=0, broker_ids=ids)],
                configs=[
                    kind.CreatableTopicConfig(name="min.insync.replicas", value=str(min_in_sync))
                ],
            )
            for name, (ids, min_in_sync) in topics.items()
        ]
        response = self._change(CreateTopicsRequest(version=4, topics=wanted, timeout_ms=10_000))
        assert {topic.error_code for topic in response.topics} == {0}

    def _grant_permissions(self):
        literal = allow = 3
        creations = [
            CreateAclsRequest.AclCreation(
                resource_type=kind,
                resource_name=name,
                resource_pattern_type=literal,
                principal=f"User:{user}",
                host="*",
                operation=operation,
                permission_type=allow,
            )
            for user, grants in GRANTS.items()
            for kind, name, operation in grants
        ]
        response = self._change(CreateAclsRequest(version=1, creations=creations))
        assert {result.error_code for result in response.results} == {0}

    def _run(self, node, *arguments):
        command = ["java", *JVM, "-cp", f"{SERVER.find_jars('2')}/*", *arguments]
        with (self.folder / f"{node}.log").open("a") as log:
            self.processes[node] = subprocess.Popen(
                command, cwd=self.folder, stdout=log, stderr=log
            )

    def _configure(self, node):
        names = {"broker": ("CLIENT", "INTERNAL"), "controller": ("CONTROLLER", "ADMIN")}
        own = [name for role in ROLES[node].split(",") for name in names[role]]
        voters = (f"{n}@{self.addresses[n]}:{PORTS['CONTROLLER']}" for n in (1, 2, 3))
        users = " ".join(f'user_{user}="{PASSWORD}"' for user in GRANTS)
        settings = {
            "node.id": node,
            "process.roles": ROLES[node],
            "controller.quorum.voters": ",".join(voters),
            "listeners": ",".join(f"{name}://{self.addresses[node]}:{PORTS[name]}" for name in own),
            "listener.security.protocol.map": (
                "CLIENT:SASL_SSL,ADMIN:SASL_SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT"
            ),
            "controller.listener.names": "CONTROLLER,ADMIN",
            "inter.broker.listener.name": "INTERNAL",
            "log.dirs": f"/proc/self/cwd/data-{node}",  # the same in every recording
            "log.cleaner.dedupe.buffer.size": 2 << 20,
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": "server.pem",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
        }
        scram = f"{_SECURITY}.scram.ScramLoginModule required;"
        plain = f"{_SECURITY}.plain.PlainLoginModule required {users};"
        for name in ("client", "admin"):
            for kind, login in {
                "plain": plain,
                "scram-sha-256": scram,
                "scram-sha-512": scram,
            }.items():
                settings[f"listener.name.{name}.{kind}.sasl.jaas.config"] = login
        return "\n".join(f"{key}={value}" for key, value in settings.items())


def list_releasable(view):
    """Return the addresses of the nodes that are ready and may stop."""
    return [
        address
        for address, report in view.reports.items()
        if not (report.unhealthy_reason or report.needed)
    ]


def are_all_nodes_releasable(view):
    return len(list_releasable(view)) == len(ROLES)
