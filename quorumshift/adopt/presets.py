"""Reads the presets: one TOML file for each declared server, which ``init`` copies into its draft.

A preset's first line, ``# images: …; variables: …``, lists the signs by which ``recognition``
identifies the server. In the rest, ``NAME`` stands for ``service.name``. A preset may have
alternative sections for nodes with and without persistent volumes.
"""

import re

from quorumshift import bundle, registry

UNTESTED = "NOT TESTED"
"""Begins a comment in a preset that has never run against its server."""
OTHER = "other"
"""The generic preset, for a server that wasn't recognised."""
_STORAGE_SECTIONS = re.compile(
    r"# With volumes:\n(.*)# On disks that end with their tasks:\n(.*)# In both cases:\n", re.S
)
_FOLDER = bundle.find_module_path(registry.SERVERS[registry.ANY_SERVER])
_FILE_TEMPLATE = """\
# Guards a running cluster with one ECS service for each node.
# TO DO: fill in your services, network and container, or use `quorumshift init --from-service`.
format = 4

[service]
name = "{name}"
container = "{server}"
desired_count = 3

[cluster]
services = ["{name}-1", "{name}-2", "{name}-3"]

[adopt]
vpc = "vpc-00000000"
private_subnets = ["subnet-00000001", "subnet-00000002", "subnet-00000003"]
tasks_security_group = "sg-00000000"
cluster = true
service = true

[names]
cluster = "{name}"
family = "{name}-1"
by_region = true

{preset}
[deployment]
engine = "rolling"
roll_back_others = true # roll back a bad version even if another tool deployed it
"""


def list_names() -> tuple[str, ...]:
    return tuple(sorted(file.stem for file in (_FOLDER / "presets").glob("*.toml")))


def read_signs(server: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of a server's images and programs, and the prefixes of its environment
    variables."""
    first_line, _, _ = _read_preset(server)
    # For example, "# images: redis redis-server; variables: REDIS_REPLICATION_MODE".
    images, variables = (part.partition(":")[2].split() for part in first_line.split(";"))
    return tuple(images), tuple(variables)


def render_tables(server: str, name: str, *, empty_disks: bool = False) -> str:
    """Return a preset's TOML tables for the service ``name``. ``empty_disks`` selects the section
    for nodes without persistent volumes."""
    _, _, body = _read_preset(server)
    section = 2 if empty_disks else 1
    tables = _STORAGE_SECTIONS.sub(lambda match: match[section], body)
    return re.sub(r"\bNAME\b", name, tables)


def render_generic_tables(name: str, port: int, peer_port: int, ready_line: str) -> str:
    """Return the generic preset with these ports and this readiness check. If ``port`` is 0 or
    ``ready_line`` is empty, the preset's examples stay in their place."""
    tables = render_tables(OTHER, name)
    if port:
        tables = tables.replace("port = 8080 #", f"port = {port} #")
        tables = tables.replace("peer_port = 8081 #", f"peer_port = {peer_port} #")
    return tables.replace('ready = "/ready"', ready_line, 1) if ready_line else tables


def render_example_file(server: str, name: str) -> str:
    """Return a complete ``quorumshift.toml`` for a preset, with placeholders for the AWS
    resources."""
    return _FILE_TEMPLATE.format(name=name, server=server, preset=render_tables(server, name))


def list_caveats(server: str) -> tuple[str, ...]:
    """Return a warning if the preset has never been tested against a real server. `quorumshift raft
    check` is suggested only if the preset has an HTTP ``ready`` check."""
    if server not in list_names():
        return ()
    _, _, preset = _read_preset(server)
    if UNTESTED not in preset:
        return ()
    test_advice = (
        "with `quorumshift raft check` and in staging" if "\nready =" in preset else "in staging"
    )
    return (
        f"raft.declared: the {server} preset is experimental, and has not been tested against a "
        f"real server. Try it {test_advice} first",
    )


def _read_preset(server: str) -> tuple[str, str, str]:
    """Return a preset's first line, the newline, and the rest of the file."""
    return (_FOLDER / "presets" / f"{server}.toml").read_text(encoding="utf-8").partition("\n")
