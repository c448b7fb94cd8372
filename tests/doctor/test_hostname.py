"""Tests how ``doctor`` and ``install`` choose the hosted zone, and when they refuse to use it."""

from types import SimpleNamespace

import dns.rdata
import dns.resolver
import pytest

from quorumshift.adapters.public_dns import find_name_servers
from quorumshift.cli.commands.install.hostname import choose_zone
from quorumshift.config import load
from quorumshift.doctor import hostname
from quorumshift.doctor.checks import NOT_YET, Checklist, CheckState, PendingStacks, QueryResult
from quorumshift.doctor.queries import Facts
from quorumshift.install.service_stacks import InstalledStack, ServiceStacks
from quorumshift.install.stacks import Existing
from tests.synthesized import PUBLIC_HOST, SMALLEST

HOST = "play.example.com"
CONFIGURATION = load(SMALLEST, PUBLIC_HOST)


class Route53:
    """Lists one zone on each page. A zone's only name server is ``ns.ID``."""

    meta = SimpleNamespace(endpoint_url="https://route53.amazonaws.com")

    def __init__(self, zones, records=()):
        self._zones = [
            {"Id": f"/hostedzone/{key}", "Name": name, "Config": {"PrivateZone": key == "PRIVATE"}}
            for key, name in zones.items()
        ]
        self._records = [{"Name": name, "Type": kind} for name, kind in records]

    def list_hosted_zones(self, Marker=0):
        more = {"NextMarker": Marker + 1} if Marker + 1 < len(self._zones) else {}
        return {"HostedZones": self._zones[Marker : Marker + 1], **more}

    def get_hosted_zone(self, Id):
        return {"DelegationSet": {"NameServers": [f"ns.{Id}"]}}

    def list_resource_record_sets(self, **_):
        return {"ResourceRecordSets": self._records}


def publish_caa(monkeypatch, records):
    def resolve(name, kind, **_):
        if name not in records:
            raise dns.resolver.NXDOMAIN
        return [dns.rdata.from_text("IN", kind, text) for text in records[name]]

    monkeypatch.setattr(dns.resolver, "resolve", resolve)


@pytest.fixture(autouse=True)
def delegate_to_live_zone(monkeypatch):
    monkeypatch.setattr(hostname, "find_name_servers", lambda _: frozenset({"ns.LIVE"}))
    publish_caa(monkeypatch, {})


def choose(route53, stacks=(), skipped=()):
    service = SimpleNamespace(
        configuration=CONFIGURATION,
        names=CONFIGURATION.names,
        client=lambda _: route53,
        options=SimpleNamespace(skip_check=skipped),
    )
    zone, obstacles = choose_zone(service, ServiceStacks(CONFIGURATION, stacks))
    return zone or obstacles[0].reason


@pytest.mark.parametrize(
    "zones",
    [
        {"PRIVATE": "example.com.", "LIVE": "example.com."},
        {"OLD": "example.com.", "LIVE": "example.com."},
        {"PARENT": "example.com.", "LIVE": f"{HOST}."},
        {"UNUSED": f"{HOST}.", "LIVE": "example.com."},
    ],
)
def test_the_zone_that_serves_the_host_is_chosen(zones):
    assert choose(Route53(zones, [(f"{HOST}.", "TXT"), (f"a.{HOST}.", "A")])) == "LIVE"


@pytest.mark.parametrize("zones", [{}, {"PRIVATE": "example.com."}, {"LIVE": "ay.example.com."}])
def test_a_host_without_a_public_zone_is_refused(zones):
    reason = choose(Route53(zones), skipped=["hostname"])
    assert "no public Route 53 hosted zone" in reason
    assert "load_balancer.certificate" in reason


@pytest.mark.parametrize("kind", ["A", "AAAA", "CNAME"])
def test_an_existing_record_is_never_overwritten(kind):
    route53 = Route53({"LIVE": "example.com."}, [(f"{HOST}.", kind)])
    assert "already has a DNS record" in choose(route53, skipped=["hostname", "DNS delegation"])


def test_a_zone_that_is_not_delegated_is_refused_unless_that_check_is_skipped():
    route53 = Route53({"PARENT": "example.com.", "NEW": f"{HOST}."})
    assert "delegate the zone to ns.NEW" in choose(route53)
    assert choose(route53, skipped=["DNS delegation"]) == "NEW"


@pytest.mark.parametrize(
    ("own", "parents", "expected"),
    [
        (None, ['0 issue "letsencrypt.org"'], '`0 issue "amazon.com"` to example.com'),
        (None, ['0 issue ";"', '0 issuewild "amazon.com"'], "CAA records of example.com"),
        (None, ['0 issue "letsencrypt.org"', '0 issue "AmazonTrust.com; a=b"'], "LIVE"),
        (['0 iodef "mailto:a@example.com"'], ['0 issue ";"'], "LIVE"),
        (['0 issue ";"'], ['0 issue "amazon.com"'], f"CAA records of {HOST}"),
    ],
)
def test_the_closest_caa_records_must_allow_amazon(monkeypatch, own, parents, expected):
    publish_caa(monkeypatch, {"example.com.": parents} | ({f"{HOST}.": own} if own else {}))
    assert expected in choose(Route53({"LIVE": "example.com."}))


def test_a_failed_dns_lookup_confirms_no_name_server(monkeypatch):
    def time_out(*_, **__):
        raise dns.resolver.NoResolverConfiguration

    monkeypatch.setattr(dns.resolver, "zone_for_name", time_out)
    assert find_name_servers(HOST) == frozenset()


@pytest.mark.parametrize(
    ("status", "recorded_host", "expected"),
    [
        ("UPDATE_COMPLETE", HOST, "KEPT"),
        ("CREATE_IN_PROGRESS", HOST, "KEPT"),
        ("ROLLBACK_COMPLETE", HOST, "already has a DNS record"),
        ("UPDATE_COMPLETE", "old.example.com", "already has a DNS record"),
    ],
)
def test_only_the_stack_that_created_the_record_may_keep_it(status, recorded_host, expected):
    name = f"{CONFIGURATION.names.root}-service"
    summary = Existing("id", name, status, "", "", False, parameters={"HostedZone": "KEPT"})
    record = {"Type": "AWS::Route53::RecordSet", "Properties": {"Name": recorded_host}}
    stack = InstalledStack(summary, {"Resources": {"Record": record}})
    assert expected in choose(Route53({"LIVE": "example.com."}, [(f"{HOST}.", "A")]), (stack,))


@pytest.mark.parametrize("is_installed", [False, True])
@pytest.mark.parametrize("has_record", [False, True])
def test_doctor_expects_a_record_only_once_the_service_is_installed(is_installed, has_record):
    zone = hostname.HostedZone("LIVE", "example.com", (), True, has_record)
    expected = SimpleNamespace(
        configuration=CONFIGURATION, load_balancer=CONFIGURATION.load_balancer
    )
    checks, reason = Checklist("traffic"), "" if is_installed else NOT_YET
    facts = Facts({hostname.read_zone: QueryResult(zone)})
    hostname.check_hostname.run(checks, expected, facts, PendingStacks(reason, reason))
    assert (checks.group().state is CheckState.OK) == (is_installed == has_record)
