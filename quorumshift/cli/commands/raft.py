"""``quorumshift raft check``: can the Raft of a team's own be handed over?"""

from __future__ import annotations

import argparse
import os
import sys
import threading
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

from quorumshift.cli.errors import ExitCode, add_debug, ended, say
from quorumshift.cli.signals import answer_with
from quorumshift.config.keys import OPTIONAL
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.servers.etcd.config import ETCD_PEER_PORT
from quorumshift.servers.http.config import PAGE, AdminApi

if TYPE_CHECKING:
    from quorumshift.adapters.access import Access
    from quorumshift.probe.nodes import Nodes

FIT = 0
TOKEN = "QUORUMSHIFT_RAFT_TOKEN"  # the variable's name
_DIALECTS = ("http", "etcd")


def add_to(verb: Any) -> None:
    """Add what the verb does, and its options."""
    verb.description = (
        "Test the nodes of a cluster against what a handover will ask of them. Each check is OK, "
        "FAIL with the fix, or SKIP with the reason. Nothing changes without --change. Use a test "
        "cluster."
    )
    verb.epilog = (
        f"environment: {TOKEN} is sent as a bearer token. exit codes: 0 no check failed; 1 the "
        "command broke; 2 bad usage; 4 a check failed; 130 interrupted."
    )
    verb.add_argument("action", choices=("check",), help="the only one so far")
    verb.add_argument(
        "nodes",
        nargs="+",
        metavar="URL",
        help="each node, such as http://10.0.0.1:8081 or localhost:22379",
    )
    _add_how_to_ask(verb)
    _add_what_to_change(verb)
    verb.add_argument(
        "--output",
        choices=("text", "json"),
        default="text",
        help="form of the result (default: text)",
    )
    add_debug(verb)
    verb.set_defaults(run=run)


def _add_how_to_ask(verb: Any) -> None:
    verb.add_argument(
        "--dialect",
        choices=_DIALECTS,
        default=_DIALECTS[0],
        help="what the nodes speak (default: http, the calls in docs/raft-over-http.yaml)",
    )
    verb.add_argument(
        "--without",
        action="append",
        choices=OPTIONAL,
        default=[],
        help="what this Raft lacks, as in raft.without; once for each",
    )
    verb.add_argument(
        "--api",
        type=Path,
        metavar="FILE",
        help="ask the nodes as the table [raft.http] in this file says (docs/your-own-raft.md)",
    )
    verb.add_argument(
        "--secret-file",
        type=Path,
        metavar="FILE",
        help="JSON as in raft.secret: ca, certificate and key, username and password, token",
    )
    verb.add_argument(
        "--tls-name",
        metavar="NAME",
        default="",
        help="what the nodes' certificates must name, as in raft.tls_name (default: the address)",
    )
    verb.add_argument("--grpc", action="store_true", help="ask etcd over gRPC, as in raft.grpc")
    verb.add_argument(
        "--max-learners",
        type=int,
        metavar="NUMBER",
        default=1,
        help="how many learners etcd takes, as in raft.max_learners (default: %(default)d)",
    )


def _add_what_to_change(verb: Any) -> None:
    verb.add_argument(
        "--change",
        action="store_true",
        help="also move leadership, and back; with --spare also admit and remove a node",
    )
    verb.add_argument(
        "--spare",
        metavar="ADDRESS",
        default="",
        help="with --change: a node that runs and is no member yet, with its port if that differs; "
        "it is outside again at the end",
    )
    verb.add_argument(
        "--peer-port",
        type=int,
        metavar="PORT",
        default=ETCD_PEER_PORT,
        help="with --spare and etcd: the spare's port for peers, as in raft.peer_port "
        "(default: %(default)d)",
    )
    verb.add_argument(
        "--patience",
        type=float,
        metavar="SECONDS",
        default=Policy().settle_deadline_seconds,
        help="how long to repeat a change that is answered with not yet (default: %(default)g)",
    )


def run(options: argparse.Namespace) -> int:
    """Check; return the exit code."""
    return ended("raft", options, _run)


def _run(options: argparse.Namespace) -> int:
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.cli.output import put_out
    from quorumshift.doctor.checks import CheckState
    from quorumshift.doctor.report import as_json, as_text, coloured
    from quorumshift.domain.text import as_json as written
    from quorumshift.probe.nodes import read_nodes
    from quorumshift.probe.raft_check import RaftCheck

    if options.spare and not options.change:
        raise InvalidRequest("--spare needs --change, because the node is admitted and removed")
    if options.without and options.dialect != "http":
        raise InvalidRequest("--without needs --dialect http: what etcd can is known")
    if options.grpc and options.dialect != "etcd":
        raise InvalidRequest("--grpc needs --dialect etcd")
    if options.max_learners < 1 or (options.max_learners > 1 and options.dialect != "etcd"):
        raise InvalidRequest("--max-learners needs --dialect etcd, and a number from 1 on")
    nodes = read_nodes(options.nodes, options.spare)
    api = _api(options) if options.api else None
    raft = _raft(options, nodes, api, _access(options, nodes))
    if options.change:
        _refuse_ambiguous(options, nodes, api, raft)
    policy = Policy(settle_deadline_seconds=options.patience)
    stopped = threading.Event()
    check = RaftCheck(raft, SystemClock(), policy, nodes.addresses, stopped.is_set, api)
    groups = [check.reads()]
    if options.change:
        answer_with(lambda *_: stopped.set())  # the spare node must not stay in the cluster
        groups.append(check.changes(nodes.spare))
    put_out(written(as_json(groups)) if options.output == "json" else as_text(groups, coloured()))
    if stopped.is_set():
        return say("raft", "interrupted; the page says what was put back", ExitCode.INTERRUPTED)
    bad = any(group.state is CheckState.FAIL for group in groups)
    return ExitCode.REFUSED if bad else FIT


def _refuse_ambiguous(
    options: argparse.Namespace, nodes: Nodes, api: AdminApi | None, raft: Any
) -> None:
    """Raise ``InvalidRequest`` if a change could hit another node than the one that is meant."""
    from quorumshift.adapters.connection import has_port

    own = "an address of its own, such as 127.0.0.4"
    calls = [api.table.get(kind, "") for kind in ("promote", "remove", "transfer")] if api else []
    if any(map(has_port, nodes.addresses)) and any("{address}" in call for call in calls):
        raise InvalidRequest(
            f"--change: [raft.http] names members by {{address}}; give each node {own}, and all "
            "the same port"
        )
    if not has_port(nodes.spare):
        return
    if options.dialect != "etcd":
        raise InvalidRequest(
            f"--spare {options.spare} shares its address with a member, but an admission names "
            f"only the address; give the spare node {own}"
        )
    view = raft.observe(nodes.addresses)
    members = {one.raft_id for one in view.members if one.address == nodes.spare}
    for address, report in view.reports.items():
        if report.raft_id in members and address != nodes.spare:
            raise InvalidRequest(
                f"--peer-port {options.peer_port} is that of the member {address}; give the port "
                "on which the spare node listens for peers"
            )


def _api(options: argparse.Namespace) -> AdminApi:
    from quorumshift.config.reading import load_raft

    raft = load_raft(options.api)
    if not raft.http or options.dialect != raft.dialect:
        raise InvalidRequest(f"--api needs the dialect http, and a file with [raft.http]: {PAGE}")
    return AdminApi(raft.http, (*raft.without, *options.without))


def _access(options: argparse.Namespace, nodes: Nodes) -> Access:
    """How the nodes let us in. Raises ``InvalidRequest``."""
    from quorumshift.adapters.access import Access, NodeCredentials, read_credentials

    file = options.secret_file
    known = read_credentials(_secret(file), _refuse_secret) if file else NodeCredentials()
    known = replace(known, token=known.token or os.environ.get(TOKEN, ""))
    if not nodes.secure and (known.ca or known.certificate or options.tls_name):
        # A password beside them would go out unencrypted.
        raise InvalidRequest("certificates and --tls-name need https:// in the URLs")
    if known.certificate and sys.platform != "linux":
        _refuse_secret("has a key, which only Linux can keep in memory", "run the command there")
    access = Access(lambda: known, tls=nodes.secure, name=options.tls_name or nodes.name)
    try:
        access.refresh()
    except MissingResource as error:
        raise InvalidRequest(f"--secret-file: {error}") from None
    return access


def _secret(file: Path) -> dict[str, Any]:
    from quorumshift.files import BadFile, read_json

    try:
        values = read_json(file)
    except BadFile as error:
        _refuse_secret(f"cannot be read ({error.located})", "name a JSON file, or /dev/stdin")
    if not isinstance(values, dict):
        _refuse_secret("holds no JSON object", "see raft.secret in docs/configuration.md")
    return values


def _refuse_secret(seen: str, advice: str) -> NoReturn:
    """The file is not named: somebody may have given the secret itself in its place."""
    raise InvalidRequest(f"--secret-file {seen}; {advice}") from None


def _raft(options: argparse.Namespace, nodes: Nodes, api: AdminApi | None, access: Access) -> Any:
    if options.dialect == "etcd":
        from quorumshift.servers.etcd.client import EtcdClient
        from quorumshift.servers.etcd.control import EtcdRaft

        try:
            return EtcdRaft(
                EtcdClient(nodes.port, access, grpc=options.grpc),
                peer_port=options.peer_port,
                max_learners=options.max_learners,
                spare=nodes.spare,
                spare_host=nodes.spare_host,
            )
        except ImportError:
            raise InvalidRequest("--grpc needs two libraries: pip install -U h2 protobuf") from None
    from quorumshift.registry import server_kind
    from quorumshift.servers.http.control import HttpRaft
    from quorumshift.servers.http.mapped import MappedRaft

    can = server_kind(options.dialect).capabilities(api.without if api else options.without)
    if api:
        return MappedRaft(api, nodes.port, access, dialect=can)
    return HttpRaft(nodes.port, access, dialect=can)
