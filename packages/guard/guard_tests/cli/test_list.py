"""Tests ``quorumshift list``, which prints a region's pipelines, guards and unguarded clusters.

``Region(n)`` is a fake region with n guards. Its ``listed()`` runs the command, and returns the
exit code and the JSON, in which ``trouble`` is an error message. ``benchmarks/listing.py`` times
the command in the same region.
"""

import json
from unittest import mock

import pytest

from guard_tests.cli.fake_region import PAGE_SIZE, Region
from quorumshift.adapters.aws.account import Account
from quorumshift.cli.main import main
from quorumshift.domain.overview import GuardRow
from quorumshift.names import Names
from tests.adapters.aws.api import make_client_error
from tests.adapters.aws.loopback import Reply, serve_fake_aws
from tests.sample import REPOSITORY

pytestmark = pytest.mark.extended


def test_list_reads_every_page_and_shows_all_guards_even_if_one_cannot_be_invoked():
    region = Region(PAGE_SIZE + 5, mute={"guard-007"})  # invoking this guard is denied
    code, listing = region.listed()
    assert [row["guard"] for row in listing["guards"]] == region.names
    assert [row["guard"] for row in listing["guards"] if not row["quorum"]] == ["guard-007"]
    assert "AccessDenied" in listing["guards"][7]["trouble"]
    assert ({row["phase"] for row in listing["guards"]}, listing["unguarded"]) == ({"idle"}, [])
    assert (code, region.calls.count("list_services")) == (1, PAGE_SIZE + 5)
    assert {name.split("_")[0] for name in region.calls} == {"describe", "get", "invoke", "list"}


def test_list_shows_a_pipelines_environment_image_quorum_and_last_result(capsys):
    region = Region(0, pipelines=2)
    code, listing = region.listed()
    assert (code, listing["guards"]) == (0, [])
    assert [row["name"] for row in listing["pipelines"]] == region.pipelines
    row = listing["pipelines"][0]
    assert (row["environment"], row["quorum"], row["lastResult"]) == ("prod", True, "none")
    assert row["image"].startswith(REPOSITORY)

    with mock.patch("quorumshift.adapters.aws.account.Account", return_value=region):
        main(["list"])
    page = " ".join(capsys.readouterr().out.split())
    assert "pipeline-01 prod yes 3 of 3 none" in page
    assert "found" not in page


@pytest.mark.parametrize(("error", "exit_code"), [("AccessDeniedException", 0), ("Unknown", 1)])
def test_a_policy_that_covers_only_guards_does_not_make_list_fail(error, exit_code):
    region = Region(1, pipelines=1)
    invoke = region.operations["lambda"]["invoke"]

    def invoke_only_guards(FunctionName, **request):
        if FunctionName.startswith("pipeline"):
            raise make_client_error(error, "Invoke")
        return invoke(FunctionName, **request)

    region.operations["lambda"]["invoke"] = invoke_only_guards
    code, listing = region.listed()
    (row,) = listing["pipelines"]
    assert (code, row["quorum"], row["environment"]) == (exit_code, None, "prod")
    assert error in row["trouble"]


@pytest.fixture
def list_while_throttled(monkeypatch):
    """Return a function that runs ``list`` in a region with an etcd service, where ECS throttles
    DescribeTaskDefinition a given number of times. The SDK is real, but doesn't wait."""
    monkeypatch.setattr("botocore.endpoint.time", mock.Mock())
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "testing")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "testing")
    service = {"serviceName": "etcd", "taskDefinition": "etcd:1", "desiredCount": 3}
    responses = {
        "ListClusters": {"clusterArns": ["main"]},
        "ListServices": {"serviceArns": ["etcd"]},
        "DescribeServices": {"services": [service]},
        "DescribeTaskDefinition": {
            "taskDefinition": {"containerDefinitions": [{"name": "app", "image": "etcd"}]}
        },
    }

    def run(throttles):
        refusals = [Reply(b'{"__type": "Throttling", "message": "Rate exceeded"}', 400)] * throttles

        def respond(operation, _):
            if operation == "DescribeTaskDefinition" and refusals:
                return refusals.pop()
            return Reply(json.dumps(responses[operation]).encode())

        region = Region(0)
        account, fake_client = Account(Names("sample"), "us-east-1", None), region.client
        region.client = lambda name, *timeout, **options: (
            account.client if name == "ecs" else fake_client
        )(name, *timeout, **options)
        with (
            serve_fake_aws(respond) as url,
            mock.patch("botocore.retries.bucket.TokenBucket.acquire") as wait_for_rate_limit,
        ):
            monkeypatch.setenv("AWS_ENDPOINT_URL", url)
            return *region.listed(), wait_for_rate_limit.called

    return run


@pytest.mark.parametrize("throttles", [0, 9])
def test_list_slows_down_when_throttled_and_still_finds_etcd(list_while_throttled, throttles):
    code, found, has_slowed_down = list_while_throttled(throttles)
    assert (code, [one["services"] for one in found["unguarded"]]) == (0, [["etcd"]])
    assert has_slowed_down is bool(throttles)


def test_list_fails_with_the_throttling_error_if_ecs_stays_throttled(list_while_throttled):
    code, found, _ = list_while_throttled(100)
    assert code == 1
    assert "Rate exceeded" in found["trouble"]


def test_guards_are_printed_even_if_the_search_for_unguarded_clusters_then_fails(capsys):
    region, before = Region(1), []

    def refuse():
        before.append(capsys.readouterr().out)
        raise make_client_error("AccessDeniedException", "ListClusters")

    region.operations["ecs"]["list_clusters"] = refuse
    with mock.patch("quorumshift.adapters.aws.account.Account", return_value=region):
        assert main(["list"]) == 1
    assert "guard-000" in before[0]
    assert "ListClusters" in capsys.readouterr().err
    assert [one["guard"] for one in region.listed()[1]["guards"]] == ["guard-000"]


def test_long_guard_and_cluster_names_are_printed_in_full_within_80_columns(capsys, monkeypatch):
    # Only the lengths matter. The first two fields are the guard's and the cluster's names.
    row = GuardRow("g" * 25, "c" * 60, (), "0.10.0", None, 29, 30, "rolling back", "it is so " * 20)
    monkeypatch.setattr("quorumshift_guard.cli.listing.read_guard_rows", lambda *_: (row,))
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "80")
    with mock.patch("quorumshift.adapters.aws.account.Account", return_value=Region(0)):
        main(["list"])
    page = capsys.readouterr().out
    assert row.guard in page
    assert row.cluster in page
    assert max(map(len, page.splitlines())) <= 80
