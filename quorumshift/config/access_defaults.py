"""Chooses who may connect to a service whose configuration doesn't say.

Format 4 made services private. Before it, a load balancer faced the internet by default, and any
other service admitted its whole VPC. This module spells out those values for older configurations.
"""

import json
from dataclasses import replace

from quorumshift.config.clients import is_private
from quorumshift.config.configuration import Configuration
from quorumshift.config.keys import UnsetList
from quorumshift.domain.releases import FORMAT

_FIRST_PRIVATE_FORMAT = 4


def choose_access(configuration: Configuration, file_format: int | None) -> Configuration:
    """Give ``load_balancer.internal`` and ``service.clients`` their format's defaults.

    An existing service must keep the old defaults, but a file can't tell us whether its service
    exists. So ``service.creation_refusal`` is set if a new service must not get them: if the file
    has no format, as a handwritten one may not, or if it would publish the server's own API.
    """
    is_old = (file_format or 0) < _FIRST_PRIVATE_FORMAT
    service, balancer, raft = configuration.service, configuration.load_balancer, configuration.raft
    refusal = ""
    if balancer.internal is None:
        balancer = replace(balancer, internal=configuration.creates_load_balancer and not is_old)
        configuration = replace(configuration, load_balancer=balancer)
        serves_own_api = raft.launcher or raft.port == service.port
        if is_old and configuration.creates_load_balancer and (serves_own_api or not file_format):
            refusal = _explain_old_default("on the internet", "load_balancer.internal", True, False)
    # The ranges of an adopted VPC always had to be listed.
    has_own_vpc = is_private(configuration) and not configuration.adopt.vpc
    if is_old and has_own_vpc and isinstance(service.clients, UnsetList):
        service = replace(service, clients=(configuration.environment.vpc_range,))
        if not file_format:
            refusal = _explain_old_default("in the VPC", "service.clients", (), service.clients)
    service = replace(service, clients=(*service.clients,), creation_refusal=refusal)  # now set
    return replace(configuration, service=service)


def _explain_old_default(where: str, key: str, private: object, public: object) -> str:
    return (
        f"Anyone {where} could connect to the new service, because that was the default "
        f"before format {_FIRST_PRIVATE_FORMAT}. To admit only your clients, start the "
        f"configuration file with format = {FORMAT}, or use {key} = {json.dumps(private)}. To "
        f"admit everyone, set {key} = {json.dumps(public)}."
    )
