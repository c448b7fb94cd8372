"""Tests that typed or pasted configuration values are normalized, or rejected with a reason."""

import datetime
import ssl
import textwrap
import tomllib

import pytest
import tomli_w
import trustme

from quorumshift import config
from quorumshift.config import Configuration, load
from quorumshift.config.schema import get_sections
from quorumshift.files import read_certificates
from tests.config.files import MINIMAL_TOML, ROOT, load_expecting_error
from tests.config.generated import EXAMPLE_FILES

FILE = ROOT / "tests" / "testdata" / "smallest.toml"
WEEKEND = ["Fri 16:00 - Mon 06:00"]
ECS = {"deployment.engine": "ecs"}


@pytest.mark.parametrize(
    ("key", "typed", "clean"),
    [
        ("deployment.engine", "ECS", "ecs"),
        ("deployment.engine", "\u00a0CodeDeploy\u200b ", "codedeploy"),
        ("deployment.config", "codedeploydefault.ecsallatonce", "CodeDeployDefault.ECSAllAtOnce"),
        ("service.architecture", "ARM64", "arm64"),
        ("load_balancer.host", "Play.Example.com.", "play.example.com"),
        ("raft.voters", "Odd", "odd"),
        ("alarms.own", [" Too slow\u00a0"], ["Too slow"]),
        ("schedule.time_zone", "utc", "UTC"),
        ("schedule.time_zone", "america/new york", "America/New_York"),
        ("deployment.freeze_time_zone", "posix/Europe/Berlin", "Europe/Berlin"),
        ("schedule.expression", " Cron (0\u00a04 ? * MON *)", "cron(0 4 ? * MON *)"),
        ("deployment.freeze", ["Fri 16:00-Mon 06:00"], WEEKEND),
        ("deployment.freeze", ["friday  16:00 – MONDAY 6:00"], WEEKEND),
        ("deployment.freeze", "Fri 16:00 to Mon 06:00", WEEKEND),
        ("deployment.freeze", ["Fri 16:00-18:00"], ["Fri 16:00 - Fri 18:00"]),
        ("deployment.freeze", ["Fri 16:00-24:00"], ["Fri 16:00 - Sat 00:00"]),
        ("deployment.freeze", ["Sat-Sun"], ["Sat 00:00 - Mon 00:00"]),
        ("deployment.freeze", ["2026-12-24"], ["2026-12-24 - 2026-12-24"]),
        ("deployment.freeze", [datetime.date(2026, 12, 24)], ["2026-12-24 - 2026-12-24"]),
        ("deployment.freeze", ["2026-12-24T12:00-2026-12-26"], ["2026-12-24 12:00 - 2026-12-26"]),
    ],
)
def test_variants_in_case_spacing_and_notation_are_normalized(key, typed, clean):
    table, name = key.split(".")
    found = getattr(getattr(load(FILE, {key: typed}), table), name)
    assert found == (tuple(clean) if isinstance(clean, list) else clean)


@pytest.mark.parametrize("file", EXAMPLE_FILES, ids=lambda file: file.parent.name)
def test_a_utf_16_file_with_padded_values_loads_the_same_configuration(file, tmp_path):
    def padded(value, key=""):
        if key.endswith((".command", ".health_command", "service.environment")):
            return value
        if isinstance(value, dict):
            return {name: padded(one, f"{key}.{name}") for name, one in value.items()}
        if isinstance(value, list):
            return [padded(one, key) for one in value]
        return f" {value}\u00a0" if isinstance(value, str) else value

    text = tomli_w.dumps(padded(tomllib.loads(file.read_text("utf-8"))))
    (tmp_path / "saved.toml").write_text(text, "utf-16", newline="\r\n")
    assert load(tmp_path / "saved.toml") == load(file)


def test_whitespace_is_preserved_in_environment_variables_and_commands():
    given = {"service.environment": {"A": " b\u00a0"}, "service.command": ["a", " ", " "]}
    service = load(FILE, given).service
    assert (service.environment, service.command) == ({"A": " b\u00a0"}, ("a", " ", " "))


@pytest.mark.parametrize(
    ("key", "value", "says"),
    [
        (
            "names.repository",
            "123456789012.dkr.ecr.eu-west-1.amazonaws.com/a/b",
            'just the repository name ("a/b")',
        ),
        ("names.repository", "a" * 257, "2 to 256"),
        ("deployment.config", "blue-green", "CodeDeployDefault.ECSAllAtOnce"),
        ("deployment.config", "CodeDeployDefault.AllAtOnce", "CodeDeploy has no"),
        ("schedule.time_zone", "localtime", "Europe/Berlin"),
        ("schedule.time_zone", "Europe", "Europe/Berlin"),
        ("service.name", "internal-api", "load balancer"),  # AWS reserves the prefix internal-
        (
            "alarms.own",
            ["arn:aws:cloudwatch:us-east-1:123456789012:alarm:slow"],
            'not ARNs. Use "slow"',
        ),
        ("github.repository", "owner/name.git", "without github.com or .git"),
        ("notifications.email", "<ops@example.com>", "plain email address"),
        # Ends before it starts.
        ("deployment.freeze", ["Fri 18:00-06:00"], "is not a valid period"),
        ("deployment.freeze", ["24.12.2026"], "YYYY-MM-DD"),
        (
            "deployment.freeze",
            [f"{year}-12-24" for year in range(2030, 2200)],
            "environment variables would total",
        ),
        ("service.secrets", {"A": "key", "B": "key"}, "must differ from A"),
        ("service.environment", {"A": "://" + ":" * 600_000}, "task definition is limited to"),
        ("notifications.email", "a@" + "." * 60_000 + "@", "4,096 characters"),
        ("service.secrets", {f"A{n}": f"s{n}" for n in range(600)}, "450 entries"),
        ("service.health_path", "/" + "a" * 1024, "1,024 characters"),
        ("service.port", " " * 900_000 + "x", "integer"),
        ("alarms.own", ["a\x97b"], "control character U+0097"),
        ("images.allow", ["a.b/c"] * 1001, "1,000 items"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_value_that_would_fail_later_is_rejected_on_load_with_its_key_and_reason(
    key, value, says
):
    said = load_expecting_error(FILE, {key: value})
    assert key in said
    assert says in said


@pytest.mark.parametrize(
    "changes",
    [
        {"names.repository": "docker.io/library/nginx"},  # a mirror in ECR
        {"deployment.config": "our-own"},  # a custom CodeDeploy configuration
        {"deployment.config": "blue-green", **ECS},
        {"deployment.freeze_time_zone": "localtime"},  # harmless without a freeze
    ],
)
def test_valid_values_that_resemble_common_mistakes_are_accepted(changes):
    assert load(FILE, changes)


def test_localtime_is_rejected_as_the_time_zone_of_a_freeze():
    changes = {"deployment.freeze": WEEKEND, "deployment.freeze_time_zone": "localtime"}
    assert "must be a time zone" in load_expecting_error(FILE, changes)


def test_the_config_package_exports_the_class_of_every_table():
    kinds = [kind for _, kind in get_sections(Configuration).values() if isinstance(kind, type)]
    assert {kind.__name__ for kind in kinds} <= set(config.__all__)


ONE, OTHER = (trustme.CA().cert_pem.bytes().decode() for _ in range(2))
BOTH = ONE + OTHER
TRUST_SETTINGS = bytes.fromhex("300c300a06082b06010505070301")  # openssl x509 -addtrust serverAuth
TRUSTED = ssl.DER_cert_to_PEM_cert(ssl.PEM_cert_to_DER_cert(ONE) + TRUST_SETTINGS).replace(
    " CERTIFICATE-", " TRUSTED CERTIFICATE-"
)
LINES = BOTH.splitlines(keepends=True)


@pytest.mark.parametrize(
    ("saved", "clean"),
    [
        (textwrap.indent(BOTH, "  ").encode(), BOTH),
        (BOTH.replace("\n", "\r\n").encode("utf-16"), BOTH),
        (ONE.encode("utf-8-sig") + OTHER.encode("utf-8-sig"), BOTH),
        ((ONE.strip() + OTHER).encode(), BOTH),
        (BOTH.replace("\n", "\\n").encode(), BOTH),
        (f"Société\n{BOTH}".encode("cp1252") + trustme.CA().private_key_pem.bytes(), BOTH),
        ((textwrap.indent(ONE, "# ") + OTHER).encode(), OTHER),
        (ssl.PEM_cert_to_DER_cert(ONE), ONE),
        (TRUSTED.encode(), TRUSTED),
    ],
    ids=["indented", "UTF-16", "marks", "glued", "JSON", "key", "commented", "DER", "trusted"],
)
def test_certificate_files_are_normalized_to_plain_pem(tmp_path, saved, clean):
    (tmp_path / "ca").write_bytes(saved)
    assert read_certificates(tmp_path / "ca") == clean


@pytest.mark.parametrize(
    ("saved", "says"),
    [
        (BOTH[:-100], f"line {ONE.count(chr(10)) + 1}: a certificate is truncated"),
        (BOTH[100:], "truncated"),
        (ONE[:-40] + OTHER, "line 1: a certificate is truncated"),
        (ONE + OTHER[:15], "truncated"),
        ("".join(LINES[:3] + LINES[4:]), "line 1: a certificate is truncated or corrupt"),
        (ONE.replace("MII", "Mé", 1), "line 1: a certificate is truncated or corrupt"),
        (ONE + OTHER.encode("utf-16-le").decode(), "is not valid UTF-8 or UTF-16"),
        ("<html>", "no PEM certificate"),
    ],
    ids=["end", "beginning", "middle", "border", "a line", "a letter", "mixed", "a page"],
)
def test_damaged_certificates_are_refused(write, tmp_path, saved, says):
    (tmp_path / "ca.pem").write_text(saved)
    assert says in load_expecting_error(write(MINIMAL_TOML + '[database]\nca_file = "ca.pem"\n'))


def test_a_ca_file_path_with_windows_backslashes_is_resolved(write, tmp_path):
    (tmp_path / "ca.pem").write_text(ONE)
    found = load(write(MINIMAL_TOML + "[database]\nca_file = '.\\ca.pem'\n"))
    assert found.database.ca_file == str(tmp_path / "ca.pem")
