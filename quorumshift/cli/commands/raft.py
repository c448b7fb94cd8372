"""``quorumshift raft check``: tests whether a cluster's nodes support the calls that quorumshift
makes during a deployment. ``raft_restore`` and ``raft_vendor`` have the other actions."""

import argparse
import os
import sys
import threading
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn, cast

from quorumshift import registry
from quorumshift.cli.commands import raft_restore
from quorumshift.cli.durations import parse_exact_seconds
from quorumshift.cli.errors import ExitCode, add_debug, report_exit, run_reporting_errors
from quorumshift.cli.missing_extras import explain_how_to_install
from quorumshift.cli.signals import install_signal_handler
from quorumshift.config.keys import OPTIONAL, PEER_PORT
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import InvalidRequest, MissingResource

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.probe.data_check import OwnRaft
    from quorumshift.probe.nodes import Nodes
    from quorumshift.servers.base import ServerKind

EXIT_PASSED = 0
TOKEN_VARIABLE = "QUORUMSHIFT_RAFT_TOKEN"  # an environment variable


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "`raft vendor [FOLDER]` writes the Go or Rust package for your own server into your "
        "project, or updates your copy. It never replaces or deletes a file that you have changed. "
        "`raft check URL...` checks that a cluster's nodes support the calls that quorumshift "
        "makes during a deployment. Each check reports OK, FAIL with a suggested fix, or SKIP "
        "with the reason. Run this against a test cluster. It's read-only unless you pass "
        f"--change. If the {TOKEN_VARIABLE} environment variable is set, "
        "its value is sent to the nodes as "
        "a bearer token. `raft restore URL` loads a snapshot into NATS."
    )
    command.epilog = (
        "exit codes: 0 no check failed; 1 the command failed; 2 bad usage; 4 a check failed, or a "
        "stream wasn't restored; 130 interrupted."
    )
    command.add_argument("action", choices=("check", "restore", "vendor"), help="the action to run")
    command.add_argument(
        "nodes",
        nargs="*",
        metavar="URL|FOLDER",
        help="for check, the URL of each node, such as http://10.0.0.1:8081 or localhost:22379; "
        "for restore, one node's; for vendor, your project's folder or your copy's (default: the "
        "current folder)",
    )
    command.add_argument(
        "--language",
        choices=("go", "rust"),
        help="the package that vendor writes (default: that of your copy, go.mod or Cargo.toml)",
    )
    _add_connection_options(command)
    _add_change_options(command)
    raft_restore.add_restore_options(command)
    command.add_argument(
        "--output",
        choices=("text", "json"),
        default="text",
        help="the output format (default: text)",
    )
    add_debug(command)
    command.set_defaults(run=run)


def _add_connection_options(command: Any) -> None:
    command.add_argument(
        "--dialect",
        choices=tuple(_list_checkable_kinds()),
        default=registry.OWN_RAFT,
        metavar="NAME",
        help=f"the type of server: {', '.join(_list_checkable_kinds())} (default: %(default)s, the "
        "API defined in docs/raft-over-http.yaml)",
    )
    command.add_argument(
        "--without",
        action="append",
        choices=OPTIONAL,
        default=[],
        help="a feature that your Raft implementation doesn't support, as in raft.without; can be "
        "repeated",
    )
    command.add_argument(
        "--api",
        type=Path,
        metavar="FILE",
        help="query the nodes using the [raft.http], [raft.kafka] or [raft.declared] settings in "
        "this file",
    )
    command.add_argument(
        "--secret-file",
        type=Path,
        metavar="FILE",
        help="a JSON file of credentials, with the same fields as raft.secret: ca, certificate and "
        "key, username and password, token",
    )
    command.add_argument(
        "--tls-name",
        metavar="NAME",
        default="",
        help="the name to verify in the nodes' TLS certificates, as in raft.tls_name (default: the "
        "node's address)",
    )
    command.add_argument(
        "--grpc", action="store_true", help="query the nodes over gRPC, as in raft.grpc"
    )
    command.add_argument(
        "--max-learners",
        type=int,
        metavar="NUMBER",
        default=1,
        help="the maximum number of learners (non-voting members) that the cluster allows, as in "
        "raft.max_learners (default: %(default)d)",
    )


def _add_change_options(command: Any) -> None:
    command.add_argument(
        "--change",
        action="store_true",
        help="also transfer leadership to another node and back; with --spare, add and remove a "
        "member too. For your own server, also test forwarding, checksums and snapshots, and play "
        "each recovery on the spare node",
    )
    command.add_argument(
        "--config",
        type=Path,
        metavar="FILE",
        default=Path("quorumshift.toml"),
        help="where --change finds your own server's other ports, and the requests that write to "
        "it (default: %(default)s)",
    )
    command.add_argument(
        "--spare",
        metavar="ADDRESS",
        default="",
        help="a running node that isn't a member yet, which the test adds and then removes; "
        "include its port if it differs from the other nodes'. Requires --change",
    )
    command.add_argument(
        "--peer-port",
        type=int,
        metavar="PORT",
        default=PEER_PORT,
        help="the --spare node's Raft peer port, as in raft.peer_port (default: %(default)d)",
    )
    command.add_argument(
        "--patience",
        type=parse_exact_seconds,
        metavar="SECONDS",
        default=Policy().settle_deadline_seconds,
        help="how long to retry a change that the cluster isn't ready to accept, or to wait for a "
        "restored stream that makes no progress (default: %(default)g)",
    )


def run(options: argparse.Namespace) -> int:
    """Run the action, and turn any error into a message and an exit code."""
    if options.action == "vendor":
        from quorumshift.cli.commands import raft_vendor

        return run_reporting_errors("raft", options, raft_vendor.run)
    return run_reporting_errors("raft", options, _check_or_explain_missing_library)


def _check_or_explain_missing_library(options: argparse.Namespace) -> int:
    try:
        return _check_cluster(options)
    except InvalidRequest as error:
        if not isinstance(error.__cause__, ImportError):
            raise
        advice = explain_how_to_install("functions")
        raise InvalidRequest(f"{error}; to add the `functions` extra, {advice}") from None


def _check_cluster(options: argparse.Namespace) -> int:
    """Run the checks against the nodes, print the results, and return the exit code.

    A server kind may bring its own checks. Otherwise, the standard read-only checks run, followed
    by the leadership and membership changes if ``--change`` is set.
    """
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.cli.commands.doctor import print_checks
    from quorumshift.doctor.checks import CheckState
    from quorumshift.probe.data_check import prepare_data_check
    from quorumshift.probe.nodes import parse_nodes
    from quorumshift.probe.package_check import check_package_settings
    from quorumshift.probe.raft_check import RaftCheck

    _validate_options(options)
    nodes = parse_nodes(options.nodes, options.spare)
    kind = registry.server_kind(options.dialect)
    access = _build_access(options, nodes)
    if options.action == "restore":
        return raft_restore.restore(options, nodes, access)
    interrupted = threading.Event()
    if not (groups := kind.run_custom_raft_check(options, nodes, access)):
        raft, api = kind.raft_check(options, nodes, access)
        policy = Policy(settle_deadline_seconds=options.patience)
        check = RaftCheck(raft, SystemClock(), policy, nodes.addresses, interrupted.is_set, api)
        groups = [check.reads()]
        if kind.is_own_code:
            groups += check_package_settings(raft.observe(nodes.addresses), options.config)
        if options.change:
            # Signals only set a flag, so that the check can still remove the spare node.
            install_signal_handler(lambda *_: interrupted.set())
            check_data = prepare_data_check(
                cast("OwnRaft", raft), api, nodes, options.config, options.patience
            )
            groups.append(check.changes(nodes.spare))
            has_passed = all(group.state is not CheckState.FAIL for group in groups)
            if check_data and has_passed and not interrupted.is_set():
                groups.append(check_data())
    print_checks(options.output, groups)
    if interrupted.is_set():
        return report_exit(
            "raft",
            "interrupted; the results above show which changes were reverted",
            ExitCode.INTERRUPTED,
        )
    has_failure = any(group.state is CheckState.FAIL for group in groups)
    return ExitCode.REFUSED if has_failure else EXIT_PASSED


def _list_checkable_kinds() -> dict[str, ServerKind]:
    """Return the server kinds that can be checked, the default first."""
    kinds = {
        name: registry.server_kind(name) for name in (registry.OWN_RAFT, *registry.list_servers())
    }
    return {name: kind for name, kind in kinds.items() if kind.has_raft_check}


def _validate_options(options: argparse.Namespace) -> None:
    """Raise ``InvalidRequest`` if an option is out of range, or needs another option or dialect."""
    from quorumshift.config.raft import Raft

    if not options.nodes or options.language:
        raise InvalidRequest(
            f"{options.action} needs the URL of each node, and doesn't take --language"
        )
    if options.action == "check" and (options.snapshot or options.overwrite):
        raise InvalidRequest("--snapshot and --overwrite belong to `raft restore`")
    if options.spare and not options.change:
        raise InvalidRequest(
            "--spare requires --change, because the test adds and removes a cluster member"
        )
    if options.max_learners < 1:
        raise InvalidRequest("--max-learners must be at least 1")
    file_dialects = [
        name for name, kind in _list_checkable_kinds().items() if kind.raft_check_reads_file
    ]
    if options.api and options.dialect not in file_dialects:
        raise InvalidRequest(f"--api requires --dialect {' or '.join(file_dialects)}")
    # These options mirror [raft] keys that only some dialects accept. The default is always valid.
    for key in ("without", "grpc", "max_learners"):
        dialects = [
            kind.name
            for kind in _list_checkable_kinds().values()
            if f"raft.{key}" in kind.own_keys.exclusive
        ]
        value = getattr(options, key)
        if value and value != getattr(Raft(), key) and options.dialect not in dialects:
            raise InvalidRequest(
                f"--{key.replace('_', '-')} requires --dialect {' or '.join(dialects)}"
            )


def _build_access(options: argparse.Namespace, nodes: Nodes) -> Access:
    """Build the credentials and TLS settings for the nodes. Raises ``InvalidRequest``."""
    from quorumshift.adapters.access import Access, NodeCredentials, read_credentials

    file = options.secret_file
    credentials = (
        read_credentials(_read_secret_file(file), _refuse_secret) if file else NodeCredentials()
    )
    credentials = replace(
        credentials, token=credentials.token or os.environ.get(TOKEN_VARIABLE, "")
    )
    if not nodes.secure and (credentials.ca or credentials.certificate or options.tls_name):
        # The user expects TLS, but a password in the same file would be sent unencrypted.
        raise InvalidRequest("certificates and --tls-name require https:// URLs")
    if credentials.certificate and sys.platform != "linux":
        _refuse_secret(
            "contains a private key, which can be loaded from memory only on Linux",
            "run this command on Linux",
        )
    access = Access(lambda: credentials, tls=nodes.secure, name=options.tls_name or nodes.name)
    try:
        access.refresh()  # load the credentials now, to report bad ones as a usage error
    except MissingResource as error:
        raise InvalidRequest(f"--secret-file: {error}") from None
    return access


def _read_secret_file(file: Path) -> dict[str, Any]:
    from quorumshift.files import BadFile, read_json

    try:
        values = read_json(file)
    except BadFile as error:
        _refuse_secret(f"cannot be read ({error.located})", "pass a JSON file or /dev/stdin")
    if not isinstance(values, dict):
        _refuse_secret(
            "must contain a JSON object", "see raft.secret in docs/reference/configuration.md"
        )
    return values


def _refuse_secret(problem: str, advice: str) -> NoReturn:
    """Refuse ``--secret-file`` without quoting its value, which may be the secret itself."""
    raise InvalidRequest(f"--secret-file {problem}; {advice}") from None
