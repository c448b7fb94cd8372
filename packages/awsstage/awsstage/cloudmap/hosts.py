"""Reads and writes the hosts files that simulate a VPC's private DNS.

These functions also work without a running simulation.
"""

import os
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

HOSTS_VARIABLE = "AWSSTAGE_HOSTS"
"""The environment variable that holds the path of the hosts file."""
HOSTS_FILE = "hosts"
"""The name of the hosts file in the simulation's folder."""
_RESOLVER_FOLDER = Path(__file__).with_name("resolver")


def build_resolver_variables(hosts: Path, python_path: str = "") -> dict[str, str]:
    """Return the environment variables that make a Python program resolve the names in ``hosts``.

    They put the resolver's ``sitecustomize.py`` in front of ``python_path``, which is the
    PYTHONPATH that the program would otherwise have.
    """
    paths = os.pathsep.join(filter(None, [str(_RESOLVER_FOLDER), python_path]))
    return {HOSTS_VARIABLE: str(hosts), "PYTHONPATH": paths}


def install_resolver() -> None:
    """Make this process resolve names from the file whose path is in :data:`HOSTS_VARIABLE`."""
    file = _RESOLVER_FOLDER / "sitecustomize.py"
    exec(compile(file.read_bytes(), file, "exec"), {"__name__": "resolver"})


def read_hosts(hosts: Path, names: Collection[str]) -> list[str]:
    """Return the addresses that the hosts file lists for any of ``names``."""
    lines = hosts.read_text(encoding="utf-8").splitlines() if hosts.exists() else []
    records = (line.split() for line in lines if not line.startswith("#"))
    return [address for address, name in records if name in names]


def write_etc(folder: Path, records: Mapping[str, Iterable[str]]) -> None:
    """Write the files that a program sees instead of those in the machine's /etc.

    ``hosts`` is the machine's file plus ``records``. ``nsswitch.conf`` and ``resolv.conf`` keep
    lookups away from the machine's DNS. Some programs, such as Consul, read only ``resolv.conf``.
    """
    if not folder.exists():
        folder.mkdir()
        other_databases = [
            line for line in _read_etc_lines("nsswitch.conf") if not line.startswith("hosts:")
        ]
        (folder / "nsswitch.conf").write_text(
            "".join([*other_databases, "hosts: files\n"]), encoding="utf-8"
        )
        (folder / "resolv.conf").touch()
    text = "".join([*_read_etc_lines("hosts"), *_format_records(records)]).encode()
    # Overwrite in place, because a bind mount would keep showing a replaced file. Padding to the
    # old size instead of truncating means that a reader never sees an empty file.
    with open(os.open(folder / "hosts", os.O_WRONLY | os.O_CREAT, 0o644), "wb", 0) as file:
        file.write(text.ljust(os.fstat(file.fileno()).st_size, b"\n"))


def _read_etc_lines(name: str) -> list[str]:
    file = Path("/etc", name)
    text = file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""
    return [f"{line}\n" for line in text.splitlines()]


def _format_records(records: Mapping[str, Iterable[str]]) -> list[str]:
    return [f"{address} {name}\n" for name, addresses in records.items() for address in addresses]


def write_hosts(
    hosts: Path, records: Mapping[str, Iterable[str]], zones: Iterable[str] = ()
) -> None:
    """Replace the hosts file atomically.

    ``records`` maps each name to its addresses. ``zones`` lists the private namespaces, in which a
    name without a record doesn't exist.
    """
    lines = [f"# zone {zone}\n" for zone in zones] + _format_records(records)
    draft = hosts.with_name(f"{hosts.name}.new")
    draft.write_text("".join(lines), encoding="utf-8")
    os.replace(draft, hosts)
