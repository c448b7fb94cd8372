"""Tests each key's default and pattern, from which docs/reference/configuration.md is generated."""

import re
import typing

from quorumshift.config import Configuration, Service
from quorumshift.config.keys import KeyRule, get_key_fields, resolve_rule
from quorumshift.config.schema import ConfigSource, get_sections, read_tables

FIELDS = {
    f"{table}.{field.name}": field
    for table, (_, kind) in get_sections(Configuration).items()
    for field in get_key_fields(
        next(iter(typing.get_args(kind)), kind)
    ).values()  # an array of tables has the type tuple[Table, ...]
}
RULES: dict[str, KeyRule] = {key: resolve_rule(field) for key, field in FIELDS.items()}


def test_a_configuration_built_in_python_has_the_same_defaults_as_a_file() -> None:
    read = read_tables(Configuration, {"service": {"name": "orders"}}, ConfigSource(""))
    assert read == Configuration(Service("orders"))


def build_arn(service: str, resource: str, region: str = "eu-west-1") -> str:
    return f"arn:aws:{service}:{region}:123456789012:{resource}"


ID = "50dc6c495c0c9188"
BALANCER = build_arn("elasticloadbalancing", f"loadbalancer/app/orders/{ID}")
LISTENER = build_arn("elasticloadbalancing", f"listener/app/orders/{ID}/{ID}")
GROUP = build_arn("elasticloadbalancing", f"targetgroup/blue/{ID}")
SECRET = build_arn("secretsmanager", "secret:orders/db-a1b2c3")
CERTIFICATE = build_arn("acm", "certificate/12345678-1234-1234-1234-123456789012")
FUNCTION = build_arn("lambda", "function:smoke:live")

EXAMPLES = {
    r"service\.(name|secrets|retired_secrets)": (["a1", "a" * 25], ["a", "7up", "a" * 26]),
    r"service\.container|cluster\.other_containers": (
        ["a", "App_Container-2", "a" * 255],
        ["a.b", "a" * 256],
    ),
    r"service\.policies": (["{\n}"], [""]),
    r"service\.not_secret": (["NEXT_TOKEN", "app.token"], ["NEXT_TOKEN=1"]),
    r"environment\.name": (["prod", "Dev 2", "q"], ["", "dev "]),
    r"names\.(application|deployment_group)": (["shop.v2@eu"], ["a b"]),
    r".*path": (["/", "/health?serializable=true", "/v1/node:check"], ["health", "/a b"]),
    r".*command": (["--name=a b", "", "a\nb"], ["a\0"]),
    r"discovery\.cloud_map": (["orders.internal", "local"], ["orders.", "-a.internal"]),
    r"service\.id": (["", "9f2c41d07be3a655"], ["a b"]),
    r"service\.image_tag": (["1.2-rc_3"], ["app:1"]),
    r".*time_zone": (["Europe/Berlin", "Etc/GMT+1"], ["Central Europe"]),
    r"(?!service|raft\.client_).*secret": (["orders/db", SECRET], [FUNCTION, "db#password"]),
    r"raft\.tls_name|.*\.host|.*dns_name": (["orders.example.com"], ["https://example.com"]),
    r"raft\.waits_with": (["JOIN=off", "A=" + "b" * 78], ["JOIN", "JOIN=", "A=" + "b" * 79]),
    r"cluster\.services": (["Zk_1-a"], ["main/zk-1"]),
    r"cluster\.membership": (["managed", "static"], ["fixed"]),
    r"raft\.voters": (["odd", "1", "9"], ["even", "0", "10"]),
    r"raft\.without": (["learners", "transfer"], ["removal"]),
    r"database\.region": (["eu-west-1"], ["a" * 51]),
    r"database\.environment": (["host", "port", "username", "password", "dbname"], ["user"]),
    r"adopt\.vpc": ([f"vpc-0{ID}", "vpc-1a2b3c4d"], [f"sg-0{ID}"]),
    r"adopt\.vpc_ranges": (["10.0.0.0/8", "10.1.0.0/16"], ["10.0.0.0", "0.0.0.0/0"]),
    r"service\.clients": ([f"sg-0{ID}", "10.1.0.0/16"], [f"vpc-0{ID}", "10.1.0.0"]),
    r"environment\.vpc_range": (["10.1.0.0/16", "10.1.2.0/24"], ["10.0.0.0/15", "10.0.0.0/25"]),
    r"environment\.tags": (["Data platform", "a@b.c"], ["a,b", "a" * 257]),
    r"environment\.upload_key": (
        [build_arn("kms", "key/1234abcd")],
        [build_arn("kms", "alias/team")],
    ),
    r"adopt\.host_ports": (["12379", "32768-65535"], ["80,81", "1-"]),
    r".*boundary": (["Boundary", "team/boundary"], [build_arn("iam", "policy/boundary", ""), "/a"]),
    r".*subnets": ([f"subnet-0{ID}"], [f"vpc-0{ID}"]),
    r".*security_groups?": ([f"sg-0{ID}"], ["default"]),
    r".*addresses": (["203.0.113.255"], ["203.0.113.256", "203.0.113.0/24"]),
    r"adopt\.load_balancer": ([BALANCER], [LISTENER, BALANCER.replace("/app/", "/net/")]),
    r".*listener": ([LISTENER], [BALANCER]),
    r".*target_group": ([GROUP], [BALANCER]),
    r".*roles?": ([build_arn("iam", "role/team/orders", "")], [build_arn("iam", "user/ada", "")]),
    r"service\.kms_key_variable": (["SEAL_KEY"], ["A=b"]),
    r"adopt\.retired_secrets": (["orders/db", SECRET], ["db#password"]),
    r"environment\.force_changes": (["raft.tls", "raft.vault.role"], ["raft", "raft.*"]),
    r"adopt\.secrets": (["db", "db#password", f"{SECRET}#password"], ["db#"]),
    r"names\.(?!repository|by_guard|by_region).*": (["Shop_Orders-2"], ["shop/orders", "a" * 101]),
    r"names\.repository": (["shop/orders"], ["Orders", "orders:v1"]),
    r".*certificate": ([CERTIFICATE], [SECRET]),
    r"deployment\.config": (["blue-green", "linear:10%/1m"], ["all at once"]),
    r"deployment\.approve": (["before-traffic", "before-handover"], ["before-votes"]),
    r"deployment\.freeze": (["Fri 16:00 - Mon 06:00"], ["Fri; Mon"]),
    r"checks\.name": (["response time"], [" cart", "a" * 41]),
    r"checks\.function": (["smoke", "smoke:live", FUNCTION], [SECRET]),
    r"checks\.holds": (["green.time < 1.2 * blue.time"], ["a <\nb", "a" * 301]),
    r"checks\.when": (["pre-deploy"], ["BeforeInstall"]),
    r"alarms\.own": (["Orders: too slow"], ["", "a" * 256]),
    r"notifications\.topic": (["platform-alerts"], ["alerts.fifo", "arn:aws:sns:a:1:alerts"]),
    r".*email": (["ops@example.com"], ["ops"]),
    r"images\.allow": (["ghcr.io/owner/name", "localhost:5000/*"], ["nginx", "library/nginx"]),
    r"build\.repository": (["https://github.com/shop/orders"], ["shop/orders"]),
    r"build\.(branch|dockerfile)": (["server/v1.2"], ["a; b"]),
    r"build\.context": ([".", "./a b/", "..a"], ["", "/a", "..", "a/../..", "a\\b"]),
    r"build\.target": (["run-time.2"], ["--push", "a b"]),
    r"build\.size": (["small", "2xlarge"], ["huge"]),
    r"build\.connection": (
        [
            build_arn(name, f"connection/{ID}")
            for name in ("codeconnections", "codestar-connections")
        ],
        [build_arn("codeconnections", "connection/*"), SECRET],
    ),
    r"rehearsal\.(write|read)": (["GET /kv/{key}", "PUT /{key} {value}"], ["/kv", "GET kv"]),
    r"github\.repository": (["shop/orders", "shop@1/orders@2"], ["shop/*"]),
    r"github\.environment": (["eu: Köln/1"], ["prod*", "prod?", "${a}"]),
}
"""Regex for key names → values that those keys accept, and values that they reject."""


def test_every_key_pattern_accepts_its_valid_examples_and_rejects_the_invalid_ones() -> None:
    covered_keys = {  # keys with fixed choices need no examples: the reference lists them
        key for key, rule in RULES.items() if re.fullmatch(r"[\w-]+(\|[\w-]+)+", rule.pattern or "")
    }
    for keys, (good, bad) in EXAMPLES.items():
        for key in filter(re.compile(keys).fullmatch, RULES):
            pattern = RULES[key].pattern or ".*"
            assert [text for text in good + bad if re.fullmatch(pattern, text)] == good, key
            covered_keys.add(key)
    assert covered_keys == {key for key, rule in RULES.items() if rule.pattern}


def test_every_string_default_matches_its_keys_pattern() -> None:
    for key, field in FIELDS.items():
        if isinstance(field.default, str):
            assert re.fullmatch(RULES[key].pattern or ".*", field.default), key


def test_every_key_pattern_has_a_description_for_error_messages() -> None:
    assert [key for key, rule in RULES.items() if rule.pattern and not rule.allowed] == []
