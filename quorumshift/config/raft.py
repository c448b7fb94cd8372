"""Declares and checks ``[raft]``, ``[discovery]`` and ``[database]``.

Some keys apply to only one kind of server, but are declared here because they're public parameters
of these classes. That server's ``config`` module lists them as ``exclusive``, and checks them.
``counts_votes`` is false for declared servers and Kafka, which are guarded by node readiness.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorumshift.config import choices
from quorumshift.config.keys import (
    CHECKED,
    DISCOVERIES,
    FIXED,
    NEXT_DEPLOYMENT,
    OPTIONAL,
    OPTIONAL_SECRET,
    PEER_PORT,
    PORT,
    SAFE,
    STATIC,
    TLS,
    TLS_OFF,
    VARIABLE,
    VERIFY_FULL,
    UnsetInt,
    UnsetList,
    key,
    keyword,
    normalize_host,
    one_of,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deleted_resources import CLIENT_SECRETS
from quorumshift.domain.handover.locks import MIN_LOCK_MINUTES
from quorumshift.files import BadFile, NoSuchFile, read_certificates

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

_SHARED_PORTS = {("raft.port", "service.port"), ("raft.bootstrap_port", "raft.recovery_port")}
"""The pairs of keys that may name the same port."""
_DEFAULTS = Policy()
STATIC_MEMBERSHIP_ADVICE = (
    'static membership (set deployment.engine = "rolling", list one service per node in '
    'cluster.services, and do not set cluster.membership = "managed")'
)
"""The part of an error that explains how to deploy a server whose members we can't change."""


@dataclass(frozen=True, slots=True)
class Raft:
    """``[raft]``: how quorumshift connects to the nodes, and the safety rules that it enforces.
    These settings also apply to servers that don't use Raft."""

    dialect: str = key(next(iter(choices.SERVERS)), effect=FIXED, choices=lambda: choices.SERVERS)
    """The type of server. Use ``http`` for your own Raft implementation, and ``declared`` for any
    other clustered server without built-in support."""
    without: tuple[str, ...] = key(
        UnsetList(),
        effect=SAFE,
        pattern="|".join(OPTIONAL),
        allowed="learners or transfer (removal is required, or old nodes would remain voters)",
    )
    """The optional features that your Raft implementation lacks: learners, leadership transfer, or
    both. Member removal isn't optional, because old voters would stay in the cluster forever. For
    ``consul``, the default is ``["transfer"]``."""
    port: int = key(UnsetInt(2379), effect=FIXED, in_task=True, **PORT)
    """The port on which each node reports its Raft status. NATS, ZooKeeper, Vault, Consul and Nomad
    default to their standard ports instead. It can be the same as ``service.port``, but then anyone
    who can reach the load balancer can also reach the membership API, and your own server's
    backups require a ``token`` in ``secret``."""
    peer_port: int = key(UnsetInt(PEER_PORT), effect=FIXED, in_task=True, **PORT)
    """The port that the nodes use to communicate with each other. As with ``port``, the default
    depends on ``dialect``."""
    recovery_port: int = key(0, effect=FIXED, least=0, most=65535)
    """The port of each task's recovery API, which ``quorumshift recover`` calls to restart the
    server as a single-node cluster. Leave it at 0 if your image doesn't provide this API. You can
    add it later. See docs/guides/recovery.md."""
    bootstrap_port: int = keyword(0, effect=FIXED, in_task=True, least=0, most=65535)
    """The port of each task's bootstrap API, which quorumshift calls to form the initial cluster.
    It can be the same as ``recovery_port``. Leave it at 0 if your service bootstraps its own
    cluster. You can add it later."""
    launcher: bool = keyword(False, effect=FIXED)
    """Set this to ``true`` if your image starts etcd or ZooKeeper through quorumshift's
    launcher. You can turn it on later."""
    secure: bool = keyword(False, effect=FIXED, in_task=True)
    """Gives a new service TLS and logins with etcd, TLS with Vault, logins with NATS, or working
    ACLs with ZooKeeper. The stack creates the certificate authority and the passwords, and puts
    what an application needs in one secret. With etcd and ZooKeeper, it requires ``launcher``. See
    docs/guides/credentials.md."""
    client_certificates: bool = keyword(False, effect=NEXT_DEPLOYMENT)
    """With ``secure``, rejects any client without a certificate, and makes the certificate a gRPC
    client's login. ``init`` sets this key. To add it to an existing service, see
    docs/guides/credentials.md."""
    client_secret: str = keyword(CLIENT_SECRETS[0], effect=FIXED, **one_of(CLIENT_SECRETS))
    """The last part of the name of the secret that ``secure`` creates for applications. ``init``
    chooses ``etcd-app``, because AWS mistakes the end of ``etcd-client`` for an ARN's suffix, and
    then can't find the secret from a partial ARN."""
    grpc: bool = key(False, effect=CHECKED)
    """Connects to etcd over gRPC instead of through its JSON gateway. See docs/servers/etcd.md."""
    max_learners: int = key(1, effect=SAFE, least=1, most=99)
    """The number of learners that etcd allows at once. It must match ``--max-learners`` on every
    member."""
    tls: str = key(TLS_OFF, effect=CHECKED, **one_of(TLS))
    """Whether the Lambda functions connect to the nodes over TLS. ``verify-full`` verifies both the
    certificate and the hostname. With ``off``, everything is sent unencrypted, including passwords.
    The ``snaketron`` dialect doesn't support TLS."""
    tls_name: str = key(
        "",
        effect=CHECKED,
        pattern=r"|[A-Za-z0-9*.-]{1,253}(,[A-Za-z0-9*.-]{1,253})*",
        allowed="comma-separated hostnames, or empty",
        clean=lambda text: text.replace(", ", ","),
    )
    """The hostname to expect in the nodes' certificates. If you omit it, each certificate must be
    valid for its node's address. If the nodes have different hostnames, list them all or use a
    pattern such as ``search-*.example.com``."""
    secret: str = key("", effect=CHECKED, **OPTIONAL_SECRET)
    """A secret that you create with the credentials for the nodes. Its value is a JSON object with
    any of these fields: ``ca``, ``certificate`` and ``key`` for TLS (in PEM format, with no
    passphrase); ``username`` and ``password`` (an etcd user needs the ``root`` role); and ``token``
    for a bearer token. Without ``ca``, the system's certificate authorities are trusted. To support
    rotation, each Lambda invocation rereads the secret, and also tries the values in its
    previous version (``AWSPREVIOUS``). The client certificate always comes from the current
    version."""
    http: Mapping[str, str] = key({}, effect=CHECKED)
    """For the ``http`` dialect, maps quorumshift's requests to your server's existing admin API.
    See docs/servers/your-own-raft.md."""
    waits_with: str = key(
        "",
        effect=SAFE,
        pattern=rf"|(?=.{{,80}}$){VARIABLE}=.+",
        allowed="a NAME=value pair of up to 80 characters, or empty",
    )
    """The environment variable that keeps a new node from making itself a voter, if your server
    needs one. For example, ``AUTO_PROMOTE=false``. quorumshift rejects any revision that doesn't
    have this setting."""
    # The keys without a docstring are documented in Policy.
    tolerance: int = key(_DEFAULTS.tolerance, effect=SAFE, least=0, most=4)
    minimum_voters: int = key(_DEFAULTS.minimum_voters, effect=SAFE, least=1, most=9)
    voters: str = key(
        _DEFAULTS.voters,
        effect=CHECKED,
        pattern="all|odd|[1-9]",
        allowed='"all", "odd" or 1 to 9',
        numbers=True,
        clean=str.lower,
    )
    trailing_entries: int = key(_DEFAULTS.trailing_entries, effect=SAFE, least=0, most=1_000_000)
    stabilisation_seconds: float = key(
        _DEFAULTS.stabilisation_seconds, effect=SAFE, least=0, most=300
    )
    settle_deadline_seconds: float = key(
        _DEFAULTS.settle_deadline_seconds, effect=SAFE, least=1, most=600
    )
    lock_minutes: int = key(
        UnsetInt(_DEFAULTS.lock_minutes), effect=SAFE, least=1, most=2880, allowed="60 to 2,880"
    )
    bake_before_majority: bool = key(_DEFAULTS.bake_before_majority, effect=SAFE)
    allow_unlocked: bool = key(_DEFAULTS.allow_unlocked, effect=SAFE)
    allow_inferred: bool = key(_DEFAULTS.allow_inferred, effect=SAFE)
    drain_connections: int = key(_DEFAULTS.drain_connections, effect=SAFE, least=0, most=1_000_000)
    drain_minutes: int = key(_DEFAULTS.drain_minutes, effect=SAFE, least=0, most=30)
    reconcile: bool = key(_DEFAULTS.reconcile, effect=CHECKED)
    snapshot_days: int = key(UnsetInt(0), effect=SAFE, least=0, most=3650)
    """Saves snapshots of the cluster's data on a schedule and before each deployment, and keeps
    them for this many days. If it's 0, no snapshots are saved. Lowering it also expires existing
    snapshots sooner."""
    snapshot_daily: bool | None = keyword(None, effect=SAFE)
    """Set this to ``false`` to turn off the scheduled snapshots, which are otherwise saved every 5
    to 60 minutes if ``snapshot_days`` is set. Even the latest one then expires."""
    checksums: bool = keyword(False, effect=SAFE)
    """Requires your own server to report checksums and to test-restore snapshots. Otherwise,
    ``install`` fails, and a release is rolled back. ``init`` sets this key. Without it, a
    deployment only reports what it couldn't check. See docs/servers/copies.md."""
    guessed: bool = keyword(False, effect=SAFE)
    """``init`` adds this key when it had to guess the ``[raft]`` settings. ``doctor`` fails until
    you've reviewed the settings and removed the key."""
    options: Any = field(default=None, kw_only=True)
    """The server kind's own table, ``[raft.<dialect>]``, if it has one."""

    @property
    def daily_snapshot_days(self) -> int:
        """How long scheduled snapshots are kept, or 0 if they're turned off."""
        return 0 if self.snapshot_daily is False else self.snapshot_days

    @property
    def declines_backups(self) -> bool:
        """Whether ``snapshot_days`` is set to 0, and not merely omitted."""
        return not (self.snapshot_days or isinstance(self.snapshot_days, UnsetInt))

    @property
    def recovery_ports(self) -> tuple[int, ...]:
        """``recovery_port`` as a tuple, which is empty if the tasks have no recovery API."""
        return (self.recovery_port,) if self.recovery_port else ()

    @property
    def control_ports(self) -> tuple[int, ...]:
        """The ports of the recovery and bootstrap APIs, which only the Lambda functions may
        reach."""
        return tuple(sorted({self.recovery_port, self.bootstrap_port} - {0}))

    @property
    def admin_api(self) -> Mapping[str, str] | None:
        """The ``[raft.http]`` table that describes the server's admin API, or ``None`` if it's
        empty."""
        return dict(self.http) or None

    @property
    def policy(self) -> Policy:
        """The safety rules for handovers, copied from the keys with the same names."""
        return Policy(**{setting.name: getattr(self, setting.name) for setting in fields(Policy)})


@dataclass(frozen=True, slots=True)
class Discovery:
    """``[discovery]``: how quorumshift finds each node's Raft ID, and how the tasks find each
    other. The Lambda functions always get the list of tasks from ECS."""

    kind: str = key(DISCOVERIES[0], effect=CHECKED, **one_of(DISCOVERIES))
    """Where the Raft IDs come from. With ``ecs``, each node reports its own ID. With ``postgres``,
    the IDs are read from SnakeTron's ``servers`` table, using the settings in ``[database]``."""
    cloud_map: str = keyword(
        "",
        effect=FIXED,
        in_task=True,
        pattern=r"|(?=.{1,227}$)([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z]([a-z0-9-]{0,61}[a-z0-9])?",
        allowed="a lowercase domain name such as orders.internal, or empty",
        clean=normalize_host,
    )
    """A Cloud Map private DNS namespace for the stacks to create. The hostname
    ``<name>.<namespace>`` resolves to up to eight healthy tasks, both blue and green, and is passed
    to the container as ``QUORUMSHIFT_PEERS``. You can add it later, unless the service was created
    with the ``codedeploy`` engine."""
    list_tasks: bool = keyword(False, effect=FIXED)
    """Grants the task role ``ecs:ListTasks`` and ``ecs:DescribeTasks`` in its own ECS cluster, so
    that a task can look up its peers. You can turn it on later."""


@dataclass(frozen=True, slots=True)
class Database:
    """``[database]``: an existing PostgreSQL database that your service uses. The database must
    allow inbound connections from the security groups in the network stack's ``TasksSecurityGroup``
    and ``FunctionsSecurityGroup`` outputs."""

    secret: str = key("", effect=CHECKED, in_task=True, **OPTIONAL_SECRET)
    """A secret that contains a JSON object with ``host``, ``port``, ``username``, ``password`` and
    ``dbname``. Prefer the complete ARN. You can't use a name that ends with a hyphen and six
    characters, because Secrets Manager would mistake that for an ARN's suffix."""
    reader_secret: str = key("", effect=CHECKED, **OPTIONAL_SECRET)
    """A secret in the same format, for a database user that has only ``SELECT`` on the ``servers``
    table. If you set it, the Lambda functions connect as this user and have no access to
    ``secret``."""
    tls: str = key(TLS[0], effect=CHECKED, **one_of(TLS))
    """Whether the Lambda functions connect to the database over TLS. ``verify-full`` verifies both
    the certificate and the hostname."""
    ca_file: str = key("", effect=CHECKED, any_spaces=True)
    """The path to a PEM or DER file with the CA certificates to trust, relative to
    ``quorumshift.toml``. If you omit it, the system's certificate authorities are used, which don't
    include the Amazon RDS CAs."""
    region: str = key(
        "",
        effect=CHECKED,
        pattern=r"|[A-Za-z0-9._-]{1,50}",
        allowed="up to 50 characters from A-Z, a-z, 0-9, ., _ and -, or empty",
    )
    """Only rows of the ``servers`` table with this value in their ``region`` column are used. It's
    required when ``discovery.kind`` is ``postgres``."""
    environment: Mapping[str, str] = key(
        {},
        effect=CHECKED,
        in_task=True,
        names=VARIABLE,
        pattern="host|port|username|password|dbname",
        allowed="host, port, username, password or dbname",
    )
    """Passes fields of ``secret`` to the container as environment variables, for example
    ``{DB_HOST = "host", DB_PASSWORD = "password"}``."""

    @property
    def certificates(self) -> str:
        """The path of the CA file, or an empty string if there is none or TLS is off."""
        return self.ca_file if self.tls == VERIFY_FULL else ""

    @property
    def secret_of_functions(self) -> str:
        """The secret with which the Lambda functions connect to the database."""
        return self.reader_secret or self.secret


def check(configuration: Configuration, source: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` for the first problem in this module's tables."""
    _check_membership(configuration, source)
    _check_policy(configuration, source)
    _check_connections(configuration, source)
    _check_database(configuration, source)
    _check_snapshots(configuration, source)


def _check_membership(configuration: Configuration, source: ConfigSource) -> None:
    """Require a guard with static membership if quorumshift can't change the server's members."""
    server = choices.kind_rules(configuration.raft.dialect)
    is_static_guard = configuration.membership == STATIC and not configuration.is_blue_green
    if not (server.counts_votes or is_static_guard):
        advice = 'Set deployment.engine = "rolling", and do not set cluster.membership = "managed"'
        source.refuse(
            "raft.dialect", f'"{server.name}" does not support membership changes. {advice}'
        )
    # The server has voters, but quorumshift has no way to remove one.
    if not server.full_capabilities.removal and not is_static_guard:
        source.refuse(
            "raft.dialect",
            f'"{server.name}" does not support membership changes, '
            f"so it requires {STATIC_MEMBERSHIP_ADVICE}",
        )


def _check_snapshots(configuration: Configuration, source: ConfigSource) -> None:
    """Reject ``snapshot_daily`` without ``snapshot_days``, which only some servers support."""
    raft = configuration.raft
    if not raft.snapshot_daily or raft.snapshot_days:
        return
    problem = "requires raft.snapshot_days. Add snapshot_days = 30, or remove this key"
    # A server that supports snapshots lists the key as ``exclusive``.
    if "raft.snapshot_days" not in choices.kind_rules(raft.dialect).own_keys.exclusive:
        problem = "is not supported for this server. Use the server's own backup tool"
    source.refuse("raft.snapshot_daily", problem)


def _check_policy(configuration: Configuration, source: ConfigSource) -> None:
    """Check that the cluster is large enough for the safety rules, and that locks last long
    enough."""
    count = configuration.service.desired_count
    raft = configuration.raft
    counts_votes = choices.kind_rules(raft.dialect).counts_votes
    if counts_votes and raft.minimum_voters > count:
        source.refuse(
            "raft.minimum_voters",
            f"must be at most service.desired_count ({count}), not {raft.minimum_voters}",
        )
    max_tolerance = (count - 1) // 2
    if counts_votes and raft.tolerance > max_tolerance:
        source.refuse(
            "raft.tolerance",
            f"must be at most {max_tolerance}, not {raft.tolerance}. A cluster of {count} "
            "voters cannot tolerate more failures than that",
        )
    if (minutes := raft.lock_minutes) < MIN_LOCK_MINUTES:
        source.refuse(
            "raft.lock_minutes",
            f"must be {MIN_LOCK_MINUTES} to 2,880, not {minutes}. If the vote handover crashes, "
            "nothing renews the locks for up to an hour, so shorter locks could expire and leave "
            "the voters unprotected",
        )


def _check_connections(configuration: Configuration, source: ConfigSource) -> None:
    """Reject conflicting ports if the server's votes are counted, and ``tls_name`` without TLS."""
    service, raft = configuration.service, configuration.raft
    health_port, _ = service.health
    keys_by_port = {health_port: "service.health_port", service.port: "service.port"}
    for name in ("port", "peer_port", "recovery_port", "bootstrap_port"):
        key_path = f"raft.{name}"
        port = getattr(raft, name)
        if (
            port
            and port in keys_by_port
            and configuration.counts_votes
            and (key_path, keys_by_port[port]) not in _SHARED_PORTS
        ):
            source.refuse(key_path, f"must differ from {keys_by_port[port]} (both are {port})")
        keys_by_port[port] = key_path
    if raft.tls_name and raft.tls == TLS_OFF:
        source.refuse("raft.tls_name", f'has no effect unless raft.tls = "{VERIFY_FULL}"')


def _check_database(configuration: Configuration, source: ConfigSource) -> None:
    """Check the database's secret and CA file. This applies to every kind of server, because any
    container may get environment variables from the secret."""
    database = configuration.database
    if database.environment and not database.secret:
        source.refuse("database.environment", "requires database.secret, which supplies its values")
    if not (file := database.certificates):
        return
    try:
        read_certificates(Path(file))
    except NoSuchFile:
        source.refuse(
            "database.ca_file",
            f"points to {file}, which does not exist. Save the database's CA certificates there "
            "in PEM format, or remove the key to use the system's trusted CAs",
        )
    except BadFile as error:
        source.refuse(
            "database.ca_file", f"points to {file}, which cannot be used: {error.located}"
        )
