"""Fits a server's starter files to the team's answers and to its repository, for ``init``."""

import argparse
import re
from pathlib import Path

from quorumshift import starter
from quorumshift.adopt import dockerfile, service_names
from quorumshift.adopt.git_checkout import fit_checkout
from quorumshift.adopt.git_repository import find_github_name
from quorumshift.adopt.github_workflow import Draft, connect_to_github
from quorumshift.adopt.running_service import short_name
from quorumshift.cli import questions
from quorumshift.cli.options import default_configuration
from quorumshift.config import Configuration
from quorumshift.config.inheritance import read_config_file
from quorumshift.config.reading import load_for_comparison
from quorumshift.domain.environments import is_protected
from quorumshift.domain.errors import InvalidConfiguration, InvalidRequest
from quorumshift.names import Names

_PUBLIC = """\
# Anyone on the internet can connect. If Route 53 has the host's zone, the stacks create the
# certificate and the DNS record. Otherwise, set certificate to the ARN of your ACM certificate.
internal = false
host = "{host}"
listener_port = 443
"""


def draft_new_service(options: argparse.Namespace, server: str) -> Draft:
    """Ask what can't be changed later, and return the files. Raises ``InvalidRequest``."""
    target = Path(options.config)
    question = "Environment, production or staging (Enter for production)"
    environment = questions.ask(question, options.environment, questions.parse_environment)
    is_staging = environment == "staging"
    if is_staging and target == default_configuration() and target.exists():
        target = target.with_name("staging.toml")
    starter.refuse_existing(target, "use --config to choose a different file")
    first_file = target.with_name(default_configuration().name)
    first, not_copied = _read_first_environment(first_file, options, is_staging=is_staging)
    engine = options.engine or ""
    if first:
        server, engine = first.raft.dialect, first.deployment.engine
    is_own_server = starter.DOCKERFILE not in starter.build_files(server, "", engine)
    question = "Public hostname, which anyone can reach (Enter for a private service)"
    given = options.host if is_own_server else options.host or ""
    host = questions.ask(question, given, questions.parse_host)
    if host and not is_own_server:
        raise InvalidRequest(f"--host would publish {server}'s own API. Remove the option")
    question = "ID of an existing VPC (Enter for a new VPC)"
    vpc = questions.ask(question, options.vpc, questions.parse_vpc)

    folder = target.parent.resolve()
    others = service_names.find_other_services(folder)
    name = service_names.choose_name(target, "-staging" if is_staging else "", others)
    name = short_name(options.name) if options.name else name
    contents = starter.build_files(server, name, engine)
    text = contents.pop(starter.CONFIGURATION).decode()
    if is_staging:
        text = re.sub(r'\nname = "prod".*', '\nname = "staging"', text, count=1)
    image_files = {target.with_name(file): content for file, content in contents.items()}
    if first or all(
        file.is_file() and file.read_bytes() == image_files[file] for file in image_files
    ):
        image_files = {}  # another configuration in this folder uses them too
    draft = Draft(target, {target: b"", **image_files}, not_copied, image_files=list(image_files))
    if name in others:
        draft.to_dos.append(
            f"{others[name]} also has the name {name}. Change service.name in {target}, unless "
            "you'll install it in another account or region"
        )
    context = dockerfile.find_context(folder) if is_own_server else folder
    if is_own_server and not first:
        text, to_dos = dockerfile.fit_port(text, context / starter.DOCKERFILE)
        draft.to_dos += to_dos
    if host:
        text = re.sub(r"(?s)# Only clients.*?(?=idle_timeout)", _PUBLIC.format(host=host), text)
    if vpc:
        text += _draft_network(options, name, vpc, is_public=bool(host))
    draft.files[target] = text.encode()
    if is_own_server or find_github_name(folder):
        connect_to_github(draft, context)
    if first:
        from quorumshift.adopt.second_environment import copy_settings  # slow to import

        tables = read_config_file(first_file).tables
        text, to_dos = copy_settings(draft.files[target].decode(), tables, first_file)
        draft.summary = f"Copied the settings of {first_file}. {draft.summary}".strip()
    else:
        text, to_dos = fit_checkout(draft.files[target].decode(), context)
    draft.files[target] = text.encode()
    draft.to_dos += to_dos
    return draft


def _read_first_environment(
    file: Path, options: argparse.Namespace, *, is_staging: bool
) -> tuple[Configuration | None, list[str]]:
    """Return the configuration in ``file`` if the options ask for another environment of the same
    service. If no starter fits it, return a to-do instead."""
    if not file.exists():
        return None, []
    try:
        first = load_for_comparison(file)
        is_other_service = options.server not in (None, first.raft.dialect)
        if is_other_service or is_protected(first.environment.name) != is_staging:
            return None, []
        if not first.adopt.service and options.engine in (None, first.deployment.engine):
            starter.build_files(first.raft.dialect, "", first.deployment.engine)
            return first, []
        reason = "it has an adopted service or another engine"
    except InvalidConfiguration as error:
        reason = str(error)
    except InvalidRequest:
        reason = "its engine has no starter"
    return None, [f"copy any settings that you need from {file}, which init couldn't: {reason}"]


def _draft_network(options: argparse.Namespace, name: str, vpc: str, *, is_public: bool) -> str:
    from quorumshift.adapters.aws.account import Account, readable_errors
    from quorumshift.adopt.existing_vpc import draft_network
    from quorumshift.doctor.vpc import fetch_vpc_subnets

    account = Account(Names(name), options.region, options.profile)
    with readable_errors(Names(name)):
        return draft_network(vpc, fetch_vpc_subnets(account.client, vpc), is_public=is_public)
