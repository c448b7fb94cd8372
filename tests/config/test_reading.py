"""Tests loading quorumshift.toml, and the error messages for invalid files.

``write(text)`` creates the file. ``MINIMAL_TOML`` is a two-line ``[service]`` table with the name
``orders``, so appended text starts on line 3.

Some messages quote defaults: 3 tasks with 256 CPU units and 512 MiB, port 8080 for the service and
its listener, Raft port 2379, a 9-minute traffic shift, a 5-minute termination wait and a 180-minute
deadline. An error about an unset key points to its table's header.
"""

import dataclasses
import typing
from pathlib import Path
from typing import Any

import pytest
import trustme

from quorumshift.config import Configuration, OwnCheck, checked, load
from quorumshift.config.schema import get_sections
from quorumshift.domain.cluster.policy import Policy
from quorumshift.names import Names
from tests.config.files import MINIMAL_TOML, load_expecting_error

METRIC_CHECK = '[[checks]]\nname = "a"\nholds = "green.t < 1"\n'
PATH_CHECK = '[[checks]]\nname = "cart"\npath = "/cart"\n'
FUNCTION_CHECK = '[[checks]]\nname = "tried"\nfunction = "smoke:live"\n'


def test_the_raft_policy_is_built_from_the_raft_keys(write: Any) -> None:
    given = {"raft.tolerance": 2, "raft.stabilisation_seconds": 2.5, "service.desired_count": 5}
    assert load(write(MINIMAL_TOML)).raft.policy == Policy()
    assert load(write(MINIMAL_TOML), given).raft.policy == Policy(2, stabilisation_seconds=2.5)


@pytest.mark.parametrize(("text", "voters"), [('"all"', "all"), ('"odd"', "odd"), ("3", "3")])
def test_raft_voters_accepts_all_odd_or_a_number(write: Any, text: str, voters: str) -> None:
    assert load(write(f"{MINIMAL_TOML}[raft]\nvoters = {text}\n")).raft.policy.voters == voters


@pytest.mark.parametrize(
    ("text", "asked"),
    [
        ("", "/health"),
        ("health_port = 8080\n", "/health"),
        ('health_port = 3001\nwebsocket_path = "/ws"\n', ""),
        ('health_port = 3001\ntrial_path = "/version"\n', "/version"),
    ],
)
def test_the_trial_path_defaults_to_the_health_path_only_if_both_use_the_same_port(
    write: Any, text: str, asked: str
) -> None:
    """The trial sends test requests to the green tasks on the service's port, 8080."""
    assert load(write(MINIMAL_TOML + text)).service.trial == asked


def test_the_health_path_may_have_a_query_string_but_no_shell_syntax(write: Any) -> None:
    """Vault's and etcd's health checks need a query. Otherwise only Vault's leader is healthy, and
    no etcd node is healthy without a quorum."""
    asked = "/v1/sys/health?standbyok=true&perfstandbyok=true"
    service = load(write(f'{MINIMAL_TOML}health_path = "{asked}"\n')).service
    assert (service.health_url, service.trial) == (f":8080{asked}", asked)
    assert "with an optional query string" in load_expecting_error(
        write(f'{MINIMAL_TOML}health_path = "/a?b=$(c)"\n')
    )


def test_several_checks_load_survive_revalidation_and_can_be_overridden(write: Any) -> None:
    found = load(write(MINIMAL_TOML + PATH_CHECK + FUNCTION_CHECK))
    cart, tried = OwnCheck("cart", path="/cart"), OwnCheck("tried", function="smoke:live")
    assert found.checks == (cart, tried)
    assert checked(found) == found
    given = [{"name": "other", "path": "/"}]
    assert load(write(MINIMAL_TOML + PATH_CHECK), {"checks": given}).checks == (
        OwnCheck("other", "/"),
    )
    said = load_expecting_error(write(MINIMAL_TOML), {"checks": [{"name": "other"}]})
    assert said.startswith("checks[1] (set by an option) must set exactly one of")


def test_the_loaded_environment_table_is_immutable(write: Any) -> None:
    service = load(write(MINIMAL_TOML + 'environment = { A = "b" }\n')).service
    with pytest.raises(TypeError):
        typing.cast(Any, service.environment)["A"] = "c"


@pytest.mark.parametrize(
    ("text", "line", "says"),
    [
        ("[service]\n", 1, ["service.name", "is missing", "starting with a letter"]),
        ("[service]\nname = 3\n", 2, ["service.name", "a string", "not 3"]),
        ('[service]\nname = "Orders"\n', 2, ["service.name", "0-9 and -", '"Orders"']),
        (MINIMAL_TOML + "\n# why\nport = 70000\n", 5, ["service.port", "between 1 and 65,535"]),
        (MINIMAL_TOML + "port = true\n", 3, ["service.port", "an integer", "not true"]),
        (
            MINIMAL_TOML + "ports = 1\n",
            3,
            ["service.ports", "is not a known key", "websocket_path"],
        ),
        (
            MINIMAL_TOML + "[rafts]\nport = 1\n",
            3,
            ["rafts", "is not a known table", "raft, load_balancer"],
        ),
        (MINIMAL_TOML + "[[raft]]\n", 3, ["raft", "must be a table"]),
        ("raft = 1\n" + MINIMAL_TOML, 1, ["raft", "must be a table", "not 1"]),
        ("service.name = 'a b'\n", 1, ["service.name", '"a b"']),
        (MINIMAL_TOML + "[raft]\ntolerance = 'one'\n", 4, ["raft.tolerance", "integer"]),
        (MINIMAL_TOML + "[raft]\nsettle_deadline_seconds = nan\n", 4, ["between 1 and 600"]),
        (MINIMAL_TOML + '[raft]\ndialect = "zab"\n', 4, ["must be etcd, http, ", '"zab"']),
        # RDS manages and rotates secrets with this prefix.
        (MINIMAL_TOML + '[database]\nsecret = "rds!db-1"\n', 4, ["every seven days"]),
        (
            MINIMAL_TOML + '[deployment]\nfreeze = ["Fri - Mo"]\n',
            4,
            ["is not a valid period. Examples: Fri 16:00"],
        ),
        (MINIMAL_TOML + '[alarms]\nown = ["a", "a"]\n', 4, ["alarms.own", "more than once"]),
        (MINIMAL_TOML + '[alarms]\nown = ["a", "b", "c", "d", "e"]\n', 4, ["at most 4", "not 5"]),
        (MINIMAL_TOML + "checks = 1\n", 3, ["service.checks", "is not a known key"]),
        (
            MINIMAL_TOML + "[checks]\nseconds = 1\n",
            3,
            ["checks must be an array of tables ([[checks]])"],
        ),
        (MINIMAL_TOML + PATH_CHECK + "[[checks]]\nseconds = 1\n", 6, ["checks[2].name is missing"]),
        (
            MINIMAL_TOML + PATH_CHECK + '[[checks]]\nname = "<b>"\n',
            7,
            ["checks[2].name must be up to 40"],
        ),
        (MINIMAL_TOML + "[service.environment]\nA = 1\n", 4, ["service.environment.A", "a string"]),
        (MINIMAL_TOML + 'environment = "A=b"\n', 3, ["service.environment", "a table of names"]),
        (MINIMAL_TOML + '[service.environment]\n"A=B" = ""\n', 4, ["service.environment.A=B"]),
        (MINIMAL_TOML + '[service.secrets]\nKEY = "A B"\n', 4, ["service.secrets.KEY"]),
        (MINIMAL_TOML + "[service\n", 3, ["not valid TOML"]),
        (MINIMAL_TOML + "name = 'b'\n", 3, ["not valid TOML"]),
    ],
)
def test_an_invalid_key_value_or_syntax_is_reported_with_its_line(
    write: Any, text: str, line: int, says: list[str]
) -> None:
    path = write(text)
    message = load_expecting_error(path)
    assert message.startswith(f"{path}:{line}: ")
    for words in says:
        assert words in message


@pytest.mark.parametrize(
    ("text", "line", "says"),
    [
        ("desired_count = 4\n", 3, ["not 4", "no more failures than one of 3", "Use 3 or 5"]),
        ("desired_count = 2\n", 3, ["3, 5, 7 or 9", "not 2"]),
        ("desired_count = 11\n", 3, ["must be 3, 5, 7 or 9, not 11"]),
        ("[raft]\ntolerance = 2\n", 4, ["raft.tolerance", "at most 1", "3 voters"]),
        ("[raft]\nminimum_voters = 5\n", 4, ["raft.minimum_voters", "desired_count (3)"]),
        ("cpu = 300\n", 3, ["service.cpu", "256, 512, 1024"]),
        ("cpu = 512\n", 1, ["service.memory", "1,024 to 4,096 MiB in steps of 1,024"]),
        ("memory = 700\n", 3, ["service.memory", "512, 1,024 or 2,048"]),
        ("capacity_providers = { FARGATE = 0 }\n", 3, ["service.capacity_providers", "weight"]),
        ("capacity_providers = { EC2 = 1 }\n", 3, ["FARGATE|FARGATE_SPOT"]),
        ("on_demand_base = 3\n", 3, ["service.on_demand_base", "requires FARGATE_SPOT"]),
        ("[load_balancer]\ntest_listener_port = 8080\n", 4, ["must differ", "8080"]),
        ("[load_balancer]\nhealth_timeout_seconds = 30\n", 4, ["less than", "(30)"]),
        (
            "health_port = 3001\n",
            1,
            ["service.trial_path", "port 3001", "no path to test on port 8080"],
        ),
        (
            'health_port = 3001\nwebsocket_path = "/ws"\n[trial]\nrequests = 10\n',
            6,
            ["trial.requests", "requires service.trial_path"],
        ),
        ("[raft]\npeer_port = 8080\n", 4, ["raft.peer_port", "service.port"]),
        ("[raft]\npeer_port = 2379\n", 4, ["raft.peer_port", "raft.port"]),
        ('[discovery]\nkind = "postgres"\n', 4, ['kind requires raft.dialect = "snaketron"']),
        ('[raft]\ntls_name = "etcd"\n', 4, ["raft.tls_name", 'raft.tls = "verify-full"']),
        # A hyphen and six characters look like the suffix of a secret's ARN.
        ('[raft]\nsecret = "etcd-client"\n', 4, ["raft.secret", "complete ARN"]),
        ('[raft]\ndialect = "snaketron"\ntls = "verify-full"\n', 5, ["raft.tls", '= "etcd"']),
        ('[raft]\ndialect = "snaketron"\nsecret = "s"\n', 5, ["raft.secret", '= "etcd"']),
        ('[raft]\ndialect = "snaketron"\nsnapshot_days = 1\n', 5, ["raft.snapshot_days"]),
        (
            '[raft]\ndialect = "snaketron"\n[discovery]\nkind = "postgres"\n[database]\n',
            7,
            ["database.secret", "is required", 'discovery.kind is "postgres"'],
        ),
        (
            '[raft]\ndialect = "snaketron"\n[discovery]\nkind = "postgres"\n'
            '[database]\nsecret = "s"\n',
            7,
            ["database.region", "is required", "column"],
        ),
        (
            '[database]\nreader_secret = "s"\n[raft]\ndialect = "snaketron"\n',
            4,
            ["database.reader_secret", 'discovery.kind = "postgres"'],
        ),
        (
            '[database]\nreader_secret = "database-reader"\nsecret = "s"\nregion = "r"\n'
            '[discovery]\nkind = "postgres"\n[raft]\ndialect = "snaketron"\n',
            4,
            ["database.reader_secret", "complete ARN", "database-reader"],
        ),
        (
            '[database.environment]\nA = "host"\n',
            3,
            ["database.environment", "requires database.secret"],
        ),
        (
            'environment = { A = "" }\n[database]\nsecret = "s"\nenvironment = { A = "host" }\n',
            6,
            ["database.environment", "also set in [service.environment]"],
        ),
        (
            'secrets = { A = "aa" }\n[database.environment]\nA = "port"\n',
            5,
            ["database.environment.A", "also set in [service.secrets]"],
        ),
        ('[database]\nsecret = "my-secret"\n', 4, ["complete ARN", "six characters"]),
        (
            '[database]\nsecret = "arn:aws:secretsmanager:eu-west-1:123456789012:secret:db"\n',
            4,
            ["complete ARN", 'or just the name "db"'],
        ),
        ('[database]\nca_file = "ca.pem"\n', 4, ["ca.pem, which does not exist"]),
        ('[database]\nca_file = "quorumshift.toml"\n', 4, ["contains no PEM certificate"]),
        ("[scaling]\nenabled = true\nminimum = 5\n", 5, ["scaling.minimum", "(3)", "5 to 9"]),
        ('[schedule]\ntime_zone = "Mars/Olympus"\n', 4, ["Europe/Berlin", "Mars/Olympus"]),
        ('[schedule]\nexpression = "rate(1 day)"\n', 4, ["six-field cron(…)", "as soon as"]),
        ('[schedule]\nexpression = "cron(0 4 1 * * *)"\n', 4, ["schedule.expression must", "?"]),
        (
            "[raft]\nlock_minutes = 59\n",
            4,
            ["raft.lock_minutes must be 60 to 2,880, not 59", "leave the voters unprotected"],
        ),
        ("[alarms]\nperiod_seconds = 90\n", 4, ["multiple of 60"]),
        (
            '[[checks]]\nname = "a"\n',
            3,
            ["checks[1] must set exactly one of `path`, `function`, `command` or `holds`"],
        ),
        (
            PATH_CHECK + 'function = "f"\n',
            3,
            ["checks[1] must set exactly one of `path`, `function`, `command` or `holds`"],
        ),
        ('[[checks]]\nname = "a"\nfunction = "f"\nstatus = 204\n', 6, ["status requires `path`"]),
        ('[raft]\nwithout = ["learners"]\n', 4, ['raft.without requires raft.dialect = "http"']),
        (
            '[raft]\ndialect = "http"\nwithout = ["removal"]\n',
            5,
            ["learners or transfer", "old nodes would remain voters"],
        ),
        ('[raft]\ndialect = "http"\nwithout = ["learners"]\n', 5, ["least 4 voters", "got 3"]),
        (
            '[raft]\ndialect = "http"\nmax_learners = 2\n',
            5,
            ["raft.max_learners requires raft.dia"],
        ),
        (
            '[raft]\ndialect = "http"\ngrpc = true\n',
            5,
            ['raft.grpc requires raft.dialect = "etcd"'],
        ),
        (
            METRIC_CHECK.replace("1", "FILL(green.u, 0)")
            + 'metrics = {t = "A B Sum", u = "C D Sum"}',
            5,
            ["can use FILL only if all its metrics are in the same namespace"],
        ),
        (
            "[deployment]\ndeadline_minutes = 20\n" + METRIC_CHECK + 'metrics.t = "A B Sum"',
            4,
            ["more than 24, not 20", "Metric checks"],  # 9 + 5, plus 10 for the metric check
        ),
        (METRIC_CHECK, 5, ["checks[1].holds refers to the undefined metric t. Add metrics.t"]),
        (METRIC_CHECK.replace("< 1", "<"), 5, ["checks[1].holds is invalid: "]),
        (METRIC_CHECK + 'metrics.t = "A B Mean"', 6, ["metrics.t is invalid: Mean is no"]),
        (
            PATH_CHECK + 'metrics.t = "A B Sum"',
            6,
            ["checks[1].metrics.t is not used in the `holds` condition"],
        ),
        (PATH_CHECK.replace("/cart", "/cart" * 300), 3, ["1,300 characters (found 1,508)"]),
        (PATH_CHECK + "status = 99\n", 6, ["must be 0, or 100 to 599, not 99"]),
        (PATH_CHECK + PATH_CHECK, 7, ["checks[2].name must be unique", '"cart"']),
        (
            PATH_CHECK + "seconds = 51\n" + FUNCTION_CHECK,
            7,
            ["checks[2].seconds", "to 61 seconds", "limit is 60"],  # 51 plus the default of 10
        ),
        (
            "".join(PATH_CHECK.replace("cart", each) for each in "abcdef"),
            18,
            ["at most 5 entries, but has 6"],
        ),
        (
            "[deployment]\ntermination_wait_minutes = 200\n",
            3,
            ["than 209, not 180", "for 200 minutes ("],
        ),
        (
            '[deployment]\nengine = "ecs"\nconfig = "linear:10%/20m"\n',
            3,
            # Nine 20-minute intervals, plus the termination wait.
            ["deployment.deadline_minutes", "more than 185, not 180", "takes 180 minutes"],
        ),
    ],
)
def test_inconsistent_or_unsupported_values_are_reported_with_their_line(
    write: Any, text: str, line: int, says: list[str]
) -> None:
    path = write(MINIMAL_TOML + text)
    message = load_expecting_error(path, {"format": 3})
    assert message.startswith(f"{path}:{line}: ")
    for words in says:
        assert words in message


def test_error_line_numbers_ignore_key_like_text_in_multi_line_strings(write: Any) -> None:
    path = write(
        '[service.environment]\nTEXT = """\nport = 1\n"""\n[service]\nname = "orders"\nport = 0\n'
    )
    assert load_expecting_error(path).startswith(f"{path}:7: service.port ")


@pytest.mark.parametrize(
    ("overrides", "says"),
    [
        ({"service.desired_count": 4}, "service.desired_count (set by an option) must be 3, 5"),
        ({"service.count": 4}, "service.count (set by an option) is not a known key"),
        ({"servce.port": 4}, "servce (set by an option) is not a known table"),
    ],
)
def test_a_bad_override_is_not_blamed_on_the_file(
    write: Any, overrides: dict[str, Any], says: str
) -> None:
    assert load_expecting_error(write(MINIMAL_TOML), overrides).startswith(says)


def test_resource_names_derive_from_the_service_name_unless_overridden(write: Any) -> None:
    assert load(write(MINIMAL_TOML)).names == Names("orders")
    given = load(write(MINIMAL_TOML + '[names]\nservice = "shop"\ncluster = "all"\n')).names
    assert (given.root, given.service, given.cluster) == ("orders", "shop", "all")
    assert (given.family, given.topic) == ("orders", "orders-deployments")
    assert given.function("VerifyRaft") == "orders-verify-raft"


def test_the_names_table_has_a_key_for_every_resource_name() -> None:
    given = {field.name for field in dataclasses.fields(get_sections(Configuration)["names"][1])}
    assert given == {field.name for field in dataclasses.fields(Names)} - {"root"}


def test_ca_file_may_be_relative_or_absolute_and_is_ignored_without_tls(
    write: Any, tmp_path: Path
) -> None:
    certificates = tmp_path / "ca.pem"
    trustme.CA().cert_pem.write_to_path(certificates)
    beside = load(write(MINIMAL_TOML + '[database]\nca_file = "ca.pem"\n'))
    anywhere = load(write(MINIMAL_TOML), {"database.ca_file": str(certificates)})
    assert beside.database.ca_file == anywhere.database.ca_file == str(certificates)
    off = '[database]\ntls = "off"\nca_file = "not-there.pem"\n'
    assert load(write(MINIMAL_TOML + off)).database.certificates == ""


def test_a_missing_configuration_file_is_reported(tmp_path: Path) -> None:
    assert "no such file" in load_expecting_error(tmp_path / "quorumshift.toml")
