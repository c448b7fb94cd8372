"""Tests that tasks and Lambda functions resolve Cloud Map names.

The ``READY`` health check passes once a task's directory has a file named ``ready``.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from awsstage.cloudmap.hosts import build_resolver_variables, write_hosts
from awsstage.lambdas.code import build_zip_package
from awsstage.testing.service import engine, service, until
from awsstage_tests.programs import (
    READY,
    define,
    evaluate_in_task,
    get_task_directory,
    launch,
    wait_for_started_tasks,
)
from awsstage_tests.stacks import create, get_att, ref, resource

__all__ = ["create", "engine", "service"]


@pytest.fixture
def registry(service, create):
    """A factory that creates ``nodes.<service name>.test`` with a DNS record type, and returns the
    ``serviceRegistries`` for it."""

    def make(kind="A"):
        zone = resource(
            "ServiceDiscovery::PrivateDnsNamespace",
            Name=f"{service.name}.test",
            Vpc=service.subnets()[0]["VpcId"],
        )
        nodes = resource(
            "ServiceDiscovery::Service",
            Name="nodes",
            NamespaceId=get_att("Zone", "Id"),
            DnsConfig={
                "DnsRecords": [{"Type": kind, "TTL": 10}],
                "NamespaceId": ref("Zone"),
                "RoutingPolicy": "MULTIVALUE",
            },
            HealthCheckCustomConfig={"FailureThreshold": 1},
        )
        outputs = create({"Zone": zone, "Nodes": nodes}, {"Arn": get_att("Nodes", "Arn")})
        return [{"registryArn": outputs["Arn"]}]

    return make


def build_lookup_expression(name):
    """Return Python source that evaluates to the addresses of ``name``."""
    return f"[found[4][0] for found in socket.getaddrinfo({name!r}, 80, type=socket.SOCK_STREAM)]"


@pytest.mark.slow
def test_dns_returns_the_healthy_running_tasks_or_all_tasks_if_none_is_healthy(service, registry):
    name = f"nodes.{service.name}.test"
    definition = define(service, healthCheck=READY | {"retries": 10_000})
    one, two = launch(service, definition, 2, serviceRegistries=registry())

    def becomes(*tasks):
        expected = sorted(task.address for task in tasks)
        until(lambda: sorted(evaluate_in_task(two, build_lookup_expression(name))) == expected)
        assert sorted(service.engine.resolve(name)) == expected

    becomes(one, two)  # no task is healthy, so DNS returns all of them
    (get_task_directory(service, one) / "ready").touch()
    becomes(one)
    discovered = service.world.client("servicediscovery").discover_instances(
        NamespaceName=f"{service.name}.test", ServiceName="nodes", HealthStatus="HEALTHY"
    )
    (instance,) = discovered["Instances"]
    assert instance["InstanceId"] == one.id
    assert instance["Attributes"]["AWS_INSTANCE_IPV4"] == one.address
    (get_task_directory(service, two) / "ready").touch()
    becomes(one, two)
    service.ecs.stop_task(cluster=service.name, task=one.arn)
    becomes(two)
    assert f"# zone {service.name}.test\n" in service.engine.cloud_map.hosts.read_text()
    assert service.engine.resolve(f"other.{service.name}.test") == []


@pytest.mark.slow
def test_both_task_sets_are_registered_and_dns_returns_at_most_eight_addresses(service, registry):
    definition, registries = define(service, ["sleep", "600"]), registry()
    controller = {"type": "CODE_DEPLOY"}
    launch(service, definition, 5, serviceRegistries=registries, deploymentController=controller)
    green = service.add_task_set(taskDefinition=definition, loadBalancers=[])
    assert green["serviceRegistries"] == registries
    everybody, seen = {task.address for task in wait_for_started_tasks(service, 10)}, set()

    def all_were_seen():
        seen.update(service.engine.resolve(f"nodes.{service.name}.test"))
        return seen == everybody

    until(all_were_seen)
    assert len(service.engine.resolve(f"Nodes.{service.name}.test.")) == 8


@pytest.mark.slow
@pytest.mark.may_skip
def test_a_program_that_is_not_python_resolves_names_too(service, registry):
    allowed = subprocess.run(["unshare", "-Urm", "mount", "--bind", "/etc/hosts", "/etc/hosts"])
    if allowed.returncode != 0:
        pytest.skip("this machine refuses user and mount namespaces")
    name = f"nodes.{service.name}.test"
    one, two = launch(service, define(service), 2, serviceRegistries=registry())
    assert "hosts: files" in evaluate_in_task(one, "open('/etc/nsswitch.conf').read()").splitlines()

    def by_libc():
        lines = evaluate_in_task(one, f"os.popen('getent ahostsv4 {name}').readlines()")
        return {line.split()[0] for line in lines}

    until(lambda: by_libc() == {one.address, two.address})
    service.ecs.stop_task(cluster=service.name, task=two.arn)
    until(lambda: (found := by_libc()) and two.address not in found)
    assert name not in Path("/etc/hosts").read_text()  # only the tasks' copy has the name


@pytest.mark.slow
def test_a_failed_etc_hosts_mount_warns_once_and_programs_still_run(service, monkeypatch, tmp_path):
    (tmp_path / "hosts").mkdir()  # a folder cannot be mounted over a file
    monkeypatch.setattr(service.engine.cloud_map, "etc", tmp_path)
    monkeypatch.setattr(service.engine.cloud_map, "_warned", False)
    before = len(service.world.events.all("warning"))
    tasks = launch(service, define(service), 2)
    assert [evaluate_in_task(task, "address") for task in tasks] == [task.address for task in tasks]
    (warning,) = service.world.events.all("warning")[before:]
    assert "only Python programs resolve Cloud Map names" in warning.text


@pytest.mark.slow
def test_an_srv_or_missing_service_registry_is_refused(service, registry):
    definition = define(service, ["sleep", "600"])
    with pytest.raises(ClientError, match=r"StageDoesNotImplement.*SRV records"):
        launch(service, definition, serviceRegistries=registry("SRV"))
    with pytest.raises(ClientError, match="No Service Discovery registry found"):
        launch(service, definition, serviceRegistries=[{"registryArn": "service/srv-none"}])
    launch(service, definition)


RESOLVE = """
import json, sys
assert "socket" not in sys.modules, "too costly for each start"
import socket

def only_numbers(event, arguments):
    if event in ("socket.getaddrinfo", "socket.gethostbyname"):
        assert arguments[0].startswith("127."), "it went to the machine's resolver"

sys.addaudithook(only_numbers)
try:
    print(json.dumps(eval(sys.argv[1])))
except socket.gaierror as error:
    print(error.errno)
"""


@pytest.fixture
def resolve(tmp_path):
    """Evaluates an expression in a new Python process with the resolver but no running
    simulator."""
    many = [f"127.0.1.{n}" for n in range(1, 11)]
    write_hosts(tmp_path / "hosts", {"one.a.test": ["127.0.0.9"], "many.a.test": many}, ["a.test"])

    def run(expression):
        command = [sys.executable, "-c", RESOLVE, expression]
        variables = build_resolver_variables(tmp_path / "hosts", str(tmp_path))
        return json.loads(subprocess.check_output(command, env=variables))

    return run


def test_the_resolver_reads_its_hosts_file_without_a_running_simulator(resolve):
    assert (
        resolve(build_lookup_expression("One.a.test."))
        == resolve(build_lookup_expression(b"one.a.test"))
        == ["127.0.0.9"]
    )
    assert resolve("socket.gethostbyname('one.a.test')") == "127.0.0.9"
    assert resolve("socket.gethostbyname_ex('one.a.test')[2]") == ["127.0.0.9"]
    assert resolve(build_lookup_expression("127.0.0.5")) == ["127.0.0.5"]
    answers = resolve(f"[{build_lookup_expression('many.a.test')} for _ in range(50)]")
    # Each lookup returns eight of the ten addresses.
    assert {len(set(answer)) for answer in answers} == {8}
    assert len({address for answer in answers for address in answer}) == 10


def test_a_private_name_without_a_record_does_not_exist(resolve):
    assert (
        resolve(build_lookup_expression("none.a.test"))
        == resolve(build_lookup_expression("a.test"))
        == -2
    )  # EAI_NONAME


def test_a_program_s_own_sitecustomize_still_runs(resolve, tmp_path):
    (tmp_path / "sitecustomize.py").write_text("import sys; sys.customized = True")
    assert resolve("sys.customized") is True


@pytest.mark.slow
def test_a_lambda_function_in_the_vpc_resolves_cloud_map_names(service, registry, role):
    (task,) = launch(service, define(service), serviceRegistries=registry())
    name, client = f"nodes.{service.name}.test", service.world.client("lambda")
    until(lambda: service.engine.resolve(name))
    code = f"import socket\ndef handler(event, context): return {build_lookup_expression(name)}"
    client.create_function(
        FunctionName=service.name,
        Role=role,
        Runtime="python3.14",
        Handler="code_.handler",
        Code={"ZipFile": build_zip_package({"code_.py": code})},
        VpcConfig={"SubnetIds": [service.subnets()[0]["SubnetId"]], "SecurityGroupIds": []},
    )
    assert json.load(client.invoke(FunctionName=service.name)["Payload"]) == [task.address]
