"""Assigns each test to a part, and defines the programs and the CPU share that it needs."""

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from tests.etcd_releases import CURRENT
from tests.suites import suite_of

CURRENT_ETCD = f"etcd-{CURRENT}"
PARTS = {
    "unit": (),
    "crash": (),
    "simulation": (),
    "models": (),
    "aws": (),
    "packages": ("chromium",),
    "etcd": (CURRENT_ETCD,),
    "blue-green": (CURRENT_ETCD, "chromium", "aws-cdk"),
    "rolling": (CURRENT_ETCD, "aws-cdk", "iam-simulate"),
    "older-releases": ("etcd-3.5", "etcd-3.6", CURRENT_ETCD),
    "etcd-clients": (
        "etcd-3.5",
        "etcd-3.6",
        CURRENT_ETCD,
        "etcd-clients",
        "etcd-other-clients",
        "patroni",
    ),
    "build": ("buildah", "docker-registry", "git-lfs", "go"),
    "snaketron": (),
    "opentofu": ("opentofu", "zookeeper", "ecs-deploy"),
    "zookeeper": ("zookeeper",),
    "nats": ("nats",),
    "consul": ("consul",),
    "nomad": ("nomad",),
    "vault": ("vault",),
    "rabbitmq": ("rabbitmq",),
    "opensearch": ("opensearch",),
    "elasticsearch": ("elasticsearch",),
    "kafka": ("kafka",),
    "patroni": ("patroni",),
    "valkey": ("valkey",),
    "mongodb": ("mongodb",),
    "hazelcast": ("hazelcast",),
    "keycloak": ("keycloak",),
    "rust": ("rust", "go", "iproute2"),  # Porcupine is written in Go
    "go": ("go", "iam-simulate", "iproute2"),
}
"""What ``scripts/servers.sh`` installs for each part. A part that lists ``CURRENT_ETCD`` has it on
its PATH. PostgreSQL and the etcd of the other parts come with ``.venv``."""

BACKGROUND = 0.0
"""The share for a job on a simulated clock, which uses whatever CPU the other jobs leave."""


class Case(NamedTuple):
    """A collected test. ``marks`` also has ``seam:NAME`` for each real integration that the test
    covers, and ``aws`` if it runs the embedded AWS in its own process."""

    id: str
    marks: frozenset[str]

    @property
    def file(self) -> str:
        return self.id.partition("::")[0]

    @property
    def is_unit(self) -> bool:
        """Whether the test is fast, and needs neither the embedded AWS nor an installed server."""
        return not self.marks & {"slow", "seam", "aws"}

    @property
    def suite(self) -> str:
        return suite_of(self.marks)


def together(case: Case) -> str:
    return ""


def by_file(case: Case) -> str:
    return case.file


def by_function(case: Case) -> str:
    return case.id.partition("[")[0]


def by_test(case: Case) -> str:
    return case.id


class Row(NamedTuple):
    """A rule for the tests whose ID matches ``pattern``.

    Tests for which ``split`` returns the same key share a job. Each running job reserves ``cores``,
    which covers its average use plus headroom for peaks.
    """

    part: str
    pattern: str
    cores: float
    split: Callable[[Case], str] = by_file


def _rehearsals_of(server: str) -> str:
    return rf"tests/rehearsal/.*{server}"


def _rows_of_package(part: str, only: str = "") -> tuple[Row, ...]:
    """Return the rows of the Go or Rust package. ``only`` is a lookahead that selects its tests."""
    packages, examples = f"^{only}tests/servers/packages/", f"^{only}tests/servers/examples/"
    installs = "starter|backup_test|failing_servers|from_a_repository"
    return (
        Row(part, f"{examples}test_({installs})", 0.65, by_test),
        Row(part, f"{packages}test_(limits|partitions)", 0.8),
        Row(part, f"{examples}test_rehearsal", 0.65),
        Row(part, f"{examples}test_(faulty_snapshots|hashicorp|openraft|raft_check)", 0.5),
        Row(part, f"{packages}test_(clients|crashes|release)", 0.5),
        Row(part, examples, 0.35, together),
        Row(part, packages, 0.25),
    )


UNIT = (
    # The longest jobs come first, so that the cores finish at about the same time.
    Row("unit", r"guard_tests/simulations/", BACKGROUND, together),
    Row("unit", r"guard_tests/crash/", BACKGROUND, together),
    Row("unit", r"^tests/(engines|probe|usecases|workflows)/", BACKGROUND, together),
    Row("unit", r"^tests/crash/", BACKGROUND, together),
    Row("unit", r"^tests/service_lifecycle/", BACKGROUND, together),
    Row("unit", r"^tests/domain/|guard_tests/(decisions|model|test_)", BACKGROUND, together),
    Row("unit", r"tests/(servers|launcher)/", 0.4, together),
    Row("unit", r"^tests/(cli|doctor)/", 0.8, together),
    Row("unit", r"", 0.8, together),
)
OTHERS = (
    Row("crash", r"^tests/crash/test_matrix.py::test_(no_single|random)", BACKGROUND, by_function),
    Row("crash", r"^tests/crash/test_", BACKGROUND),
    Row("simulation", r"tests/crash/", BACKGROUND),
    Row("simulation", r"guard_tests/simulations/test_observing", BACKGROUND, together),
    Row("simulation", r"guard_tests/simulations/test_(bad_days|commands)", BACKGROUND, together),
    Row("simulation", r"guard_tests/simulations/test_(estimate|every_node|waiting)", BACKGROUND),
    Row("simulation", r"/on_call/test_sweep.py::.*(of_every_fault|planted_bug)", BACKGROUND),
    Row("models", r"^tests/domain/|guard_tests/(model_checks|workflows)/", BACKGROUND),
    Row(
        "models", r"^tests/(config/|probe/|usecases/|workflows/|report/test_)", BACKGROUND, together
    ),
    Row(
        "etcd-clients",
        r"^tests/etcd_clients/test_(deployments|heavy_load|moving|other|upgrade.py::test_the_manual)",
        1,
        by_test,
    ),
    Row("etcd-clients", r"^tests/etcd_clients/|/test_limits.py::.*watching_clients", 0.65),
    Row("build", r"^tests/images/test_(commit_to_deployment|three_commands)", 1, by_test),
    Row("build", r"^tests/images/", 1),
    Row(
        "opentofu",
        r"guard_tests/deployment_tools/test_(opentofu|bad_versions|chain|pipelines)",
        0.65,
        by_test,
    ),
    Row("nomad", _rehearsals_of("nomad"), 0.65, by_test),
    Row("nomad", r"guard_tests/servers/autopilot/.*nomad", 0.5),
    Row("consul", _rehearsals_of("consul"), 0.65, by_test),
    Row("consul", r"guard_tests/servers/autopilot/", 0.5),
    Row("vault", _rehearsals_of("vault"), 0.65, by_test),
    Row("vault", r"guard_tests/servers/vault/", 0.5),
    Row("nats", _rehearsals_of("nats"), 0.65, by_test),
    Row("nats", r"guard_tests/servers/nats/", 0.5),
    Row("zookeeper", _rehearsals_of("zookeeper"), 0.65, by_test),
    Row("zookeeper", r"guard_tests/servers/zookeeper/", 0.65),
    Row("rabbitmq", _rehearsals_of("rabbitmq"), 1, by_test),
    Row("opensearch", _rehearsals_of("opensearch"), 2, by_test),
    Row("elasticsearch", r"guard_tests/servers/declared/test_real_elasticsearch", 2),
    Row("kafka", _rehearsals_of("kafka"), 2, by_test),
    Row("kafka", r"guard_tests/servers/kafka/test_real", 2),
    Row("patroni", _rehearsals_of("patroni"), 1, by_test),
    Row("valkey", _rehearsals_of("(valkey|redis)"), 1, by_test),
    Row("mongodb", _rehearsals_of("mongodb"), 2, by_test),
    Row("hazelcast", _rehearsals_of("hazelcast"), 1, by_test),
    Row("keycloak", _rehearsals_of("keycloak"), 2, by_test),
    *_rows_of_package("rust", only=r"(?=.*(openraft|[\[-]rust[]-]))"),
    *_rows_of_package("go"),
    Row("snaketron", r"^tests/rehearsal/snaketron/test_snaketron_rehearsal", 2, by_test),
    Row("snaketron", r"^tests/servers/snaketron/|/snaketron/test_(database|players)", 0.5),
    Row("rolling", r"^tests/rehearsal/accounts/test_restricted_account", 1),
    Row("rolling", r"^tests/selftest/test_playground", 0.65, by_test),
    Row("rolling", r"/commands/test_rolling_commands|^tests/docs/test_tutorial", 0.65),
    Row("rolling", r"^tests/docs/test_guard_transcript", 0.65),
    Row("blue-green", r"^tests/terminal_display/.*blue_green", 0.65),
    Row("rolling", r"guard_tests/rehearsal/rolling/test_observing", 0.65),
    Row("rolling", r"^tests/terminal_display/", 0.65),
    Row("older-releases", r"::test_upgrade_from_an_older|secure_default.*\[older-", 0.65, by_test),
    Row("rolling", r"^tests/service_lifecycle/test_install_without_cluster", 0.65),
    Row("rolling", r"^tests/releases/test_(upgrade|old_guard).py::test_a_guard", 0.65, by_test),
    Row("rolling", r"/rehearsal/rolling/test_(rolling|copies|serial_hotfix)\.py", 0.65, by_test),
    Row(
        "rolling",
        r"^tests/service_lifecycle/test_(stack_updates|restore|install|backups|secure).*rolling",
        0.65,
        by_test,
    ),
    Row(
        "blue-green",
        r"^tests/service_lifecycle/test_(acceptance|backups|cdk|deleted|install|outages|restore"
        r"|secure|stack)",
        0.65,
        by_test,
    ),
    Row("blue-green", r"^tests/releases/test_upgrade\.py", 0.65, by_test),
    Row(
        "blue-green",
        r"tests/rehearsal/.*test_(adopting|baseline|bootstrap|by_ecs|every_verb|moving_to_ecs"
        r"|incident|documented_service|own_checks|own_program|programs|pysyncobj|rehearsal"
        r"|security)\.py",
        0.65,
    ),
    Row("older-releases", r"^tests/launcher/.*(\[3\.[56]|from_a_newer_etcd)", 0.5, together),
    Row("etcd", r"^tests/launcher/(test_(fuzz|limits)|.*/test_(faults|sweep))", 0.8, together),
    Row("etcd", r"^tests/launcher/restore/on_call/", 0.2),
    Row("etcd", r"^tests/launcher/restore/", 0.35),
    Row("etcd", r"^tests/launcher/test_[a-r]", 0.35, together),
    Row("etcd", r"^tests/launcher/", 0.35, together),
    Row("etcd", r"^tests/servers/etcd/", 0.35, together),
    Row("etcd", r"^tests/servers/test_contract", 0.35),
    Row(
        "etcd",
        r"^tests/rehearsal/.*test_(load|members_api|observer|peer_relay|plain_container)\.py",
        0.5,
        together,
    ),
    Row("aws", r"^tests/cli/action/test_releases", 0.5),
    Row("packages", r"^tests/wheels/", 1, together),
    Row("packages", r"tests/(infra|cli|parts|report/web)/|/test_(starters|synthesis|toy)\.py", 1),
    Row("aws", r"^packages/awsstage/awsstage_tests/test_[a-l]", 0.5, together),
    Row("aws", r"^packages/awsstage/", 0.5, together),
    Row("aws", r"^tests/install/test_[a-e]", 0.5, together),
    Row("aws", r"^tests/install/", 0.5, together),
    Row("aws", r"^tests/(adapters|rehearsal/faults|rehearsal/simulated_aws)/", 0.5, together),
    Row("aws", r"", 0.5),
)
"""The rules for all tests except unit tests. The first matching row applies."""


@dataclass(frozen=True)
class Job:
    """The tests that run in one pytest process."""

    part: str
    cores: float
    cases: tuple[Case, ...]

    @property
    def name(self) -> str:
        """The test's ID if the job has only one test, or else a label based on its first file."""
        first, *others = self.cases
        other_file_count = len({case.file for case in others} - {first.file})
        if other_file_count:
            return f"{first.file} and {other_file_count} more"
        return first.file if others else first.id


def row_of(case: Case) -> Row:
    rows = UNIT if case.is_unit else OTHERS
    return next(row for row in rows if re.search(row.pattern, case.id))


def jobs_of(cases: Iterable[Case]) -> list[Job]:
    """Put each test into one job. The jobs are in the order of the rows."""
    groups: dict[Row, dict[str, list[Case]]] = {row: {} for row in (*OTHERS, *UNIT)}
    for case in cases:
        row = row_of(case)
        groups[row].setdefault(row.split(case), []).append(case)
    return [
        Job(row.part, row.cores, tuple(group))
        for row, row_groups in groups.items()
        for group in row_groups.values()
    ]
