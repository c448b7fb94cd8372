"""The hosts file that stands for a VPC's private DNS. It needs no stage."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path

VARIABLE = "AWSSTAGE_HOSTS"
FILE = "hosts"
"""In the stage's folder."""
_RESOLVER = Path(__file__).with_name("resolver")


def resolver_variables(hosts: Path, python_path: str = "") -> dict[str, str]:
    """Return the variables that make a Python program resolve the names in the file ``hosts``.

    ``python_path``: the PYTHONPATH that the program has otherwise.
    """
    paths = os.pathsep.join(filter(None, [str(_RESOLVER), python_path]))
    return {VARIABLE: str(hosts), "PYTHONPATH": paths}


def install_resolver() -> None:
    """Make this process resolve the names in the file that :data:`VARIABLE` names."""
    file = _RESOLVER / "sitecustomize.py"
    exec(compile(file.read_bytes(), file, "exec"), {"__name__": "resolver"})


def read_hosts(hosts: Path, names: Collection[str]) -> list[str]:
    """Return the addresses that these names have now."""
    lines = hosts.read_text(encoding="utf-8").splitlines() if hosts.exists() else []
    records = (line.split() for line in lines if not line.startswith("#"))
    return [address for address, name in records if name in names]


def write_etc(folder: Path, records: Mapping[str, Iterable[str]]) -> None:
    """Write what a program gets in place of the machine's files in /etc: ``hosts`` with these
    records added, and an ``nsswitch.conf`` and a ``resolv.conf`` that keep lookups away from the
    machine's DNS. Some programs, such as Consul, read only the latter."""
    if not folder.exists():
        folder.mkdir()
        kept = [line for line in _system_lines("nsswitch.conf") if not line.startswith("hosts:")]
        (folder / "nsswitch.conf").write_text("".join([*kept, "hosts: files\n"]), encoding="utf-8")
        (folder / "resolv.conf").touch()
    text = "".join([*_system_lines("hosts"), *_lines(records)]).encode()
    # A mount stays with the file, so it cannot be replaced. One write, which also covers the rest
    # of the old text, never shows a reader an empty file.
    with open(os.open(folder / "hosts", os.O_WRONLY | os.O_CREAT, 0o644), "wb", 0) as file:
        file.write(text.ljust(os.fstat(file.fileno()).st_size, b"\n"))


def _system_lines(name: str) -> list[str]:
    file = Path("/etc", name)
    text = file.read_text(encoding="utf-8", errors="replace") if file.exists() else ""
    return [f"{line}\n" for line in text.splitlines()]


def _lines(records: Mapping[str, Iterable[str]]) -> list[str]:
    return [f"{address} {name}\n" for name, addresses in records.items() for address in addresses]


def write_hosts(
    hosts: Path, records: Mapping[str, Iterable[str]], zones: Iterable[str] = ()
) -> None:
    """Replace the file atomically. ``records``: addresses by name. ``zones``: private namespaces,
    in which a name without a record does not exist."""
    lines = [f"# zone {zone}\n" for zone in zones] + _lines(records)
    draft = hosts.with_name(f"{hosts.name}.new")
    draft.write_text("".join(lines), encoding="utf-8")
    os.replace(draft, hosts)
