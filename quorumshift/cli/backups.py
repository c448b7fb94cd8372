"""Builds the steps for restoring a snapshot by hand."""

import shlex
from collections.abc import Mapping
from importlib import import_module
from typing import Any

from quorumshift.adapters.aws.account import cli_options
from quorumshift.cli.service import Service
from quorumshift.config.choices import SERVERS
from quorumshift.config.keys import VERIFY_FULL
from quorumshift.domain.recovery.quorum_recovery import ManualStep
from quorumshift.domain.snapshots.retention import SavedSnapshot, format_snapshot_timestamp
from quorumshift.ports.guard import Guard
from quorumshift.servers.restore import SNAPSHOT_FILE, RestoreTarget


def build_restore_steps(service: Service, snapshot: SavedSnapshot) -> tuple[ManualStep, ...]:
    """Return the manual steps that download a snapshot and restore the cluster from it.

    A guarded cluster gets its server's own steps, followed by accepting the restored cluster. For
    blue/green, the steps refer to the manual.
    """
    names = service.names
    services = service.wiring.settings.ecs_services
    account_options = cli_options(service.account.region, service.options.profile)

    def aws_command(*words: str) -> str:
        return shlex.join(["aws", *words, *account_options])

    def quorumshift_command(line: str) -> str:
        return shlex.join(["quorumshift", *line.split(), "--guard", names.root, *account_options])

    def commands_if_guarded(line: str) -> tuple[str, ...]:
        return () if service.wiring.settings.observe_only else (quorumshift_command(line),)

    def scale_commands(count: int) -> tuple[str, ...]:
        cluster = ("--cluster", names.cluster)
        change = ("--desired-count", str(count), "--query", "service.desiredCount")
        return (
            *(
                aws_command("ecs", "update-service", *cluster, "--service", name, *change)
                for name in services
            ),
            aws_command("ecs", "wait", "services-stable", *cluster, "--services", *services),
        )

    download = ManualStep(
        "Download the snapshot. You need s3:GetObject on the bucket and kms:Decrypt on its key, "
        "which the on-call policy doesn't grant.",
        (aws_command("s3", "cp", snapshot.location, SNAPSHOT_FILE),),
    )
    if not (guard := service.wiring.node_by_node):  # the steps below need a guard
        manual = ("quorumshift manual recovery#by-hand",)
        return download, ManualStep("Restore it with your server's own tools.", manual)
    now, settings = service.wiring.clock.now(), service.wiring.settings
    secret = ("--secret-id", settings.raft_secret, "--query", "SecretString", "--output", "text")
    print_secret = aws_command("secretsmanager", "get-secret-value", *secret)
    node = f"${{NODE_IP:?}}:{settings.raft_port}"
    if settings.raft_tls == VERIFY_FULL:
        node = f"https://{node} --tls-name {shlex.quote(settings.raft_tls_name)}"
    else:  # a generated secret has a CA even then, which --secret-file rejects without TLS
        print_secret += " | jq '{username, password}'"
    target = RestoreTarget(
        _read_static_containers(service, guard),
        stop=ManualStep(
            "Stop all nodes. Run one command at a time.",
            (*commands_if_guarded("unlock --all --reason restore"), *scale_commands(0)),
        ),
        start=ManualStep("Start all nodes.", (*scale_commands(1), *commands_if_guarded("resume"))),
        stamp=format_snapshot_timestamp(now),
        now=now,
        print_secret=print_secret,
        node_arguments=node,
    )
    return (
        download,
        *import_module(f"{SERVERS[service.wiring.settings.dialect]}.restore").steps(target),
        ManualStep(
            "Check the restored data, then run these commands one at a time to finish.",
            (*commands_if_guarded("resume --accept-cluster"), quorumshift_command("verify")),
        ),
    )


def _read_static_containers(service: Service, guard: Guard) -> dict[str, Mapping[str, Any]]:
    """Map each node's ECS service to the server container that its next task would run.

    The result is empty with managed membership.
    """
    if service.wiring.settings.manages_members:
        return {}
    containers = {}
    for name, revision in guard.read_primary_revisions().items():
        contents = service.wiring.definitions.contents(revision)
        by_name = {container["name"]: container for container in contents["containerDefinitions"]}
        containers[name] = by_name.get(service.wiring.definitions.container_name(contents), {})
    return containers
