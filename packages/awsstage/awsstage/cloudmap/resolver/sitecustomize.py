"""Stands for the VPC's resolver in a Python program that has this folder on its PYTHONPATH.

AWSSTAGE_HOSTS names a file in the format of /etc/hosts, which is read at each lookup. A line
``# zone NAME`` in it declares a private namespace: a name in it without a record does not exist.
Every other name goes to the machine's resolver.

Each start of Python pays for this module, so it imports little, and nothing of the stage.
"""

import _socket
import os
import sys

MOST_ADDRESSES = 8
"""In one answer (Route 53 developer guide, multivalue answer routing)."""

_getaddrinfo = _socket.getaddrinfo
_gethostbyname = _socket.gethostbyname
_gethostbyname_ex = _socket.gethostbyname_ex


def _lookup(host: str | bytes | None) -> list[str]:
    """Return the addresses of a private name; none for another name. Raises ``gaierror``."""
    name = host.decode() if isinstance(host, bytes) else host or ""
    name = name.lower().removesuffix(".")
    try:
        with open(os.environ["AWSSTAGE_HOSTS"], encoding="utf-8") as file:
            lines = file.read().lower().splitlines()
    except (KeyError, FileNotFoundError):
        return []
    records = (line.partition("#")[0].split() for line in lines)
    addresses = [record[0] for record in records if name in record[1:]]
    zones = (line.split()[2] for line in lines if line.startswith("# zone "))
    if not addresses and any(f".{name}".endswith(f".{zone}") for zone in zones):
        raise _socket.gaierror(_socket.EAI_NONAME, "Name or service not known")
    return sorted(addresses, key=lambda _: os.urandom(4))[:MOST_ADDRESSES]


def getaddrinfo(
    host: str | bytes | None, port: str | bytes | int | None, *more: int
) -> list[object]:
    addresses = _lookup(host) or [host]
    return [found for address in addresses for found in _getaddrinfo(address, port, *more)]


def gethostbyname(host: str) -> str:
    return (_lookup(host) or [_gethostbyname(host)])[0]


def gethostbyname_ex(host: str) -> tuple[str, list[str], list[str]]:
    addresses = _lookup(host)
    return (host, [], addresses) if addresses else _gethostbyname_ex(host)


def _run_shadowed() -> None:
    """Run the ``sitecustomize`` that Python would have found without this one."""
    here = os.path.dirname(__file__)
    for folder in sys.path:
        path = os.path.join(folder, "sitecustomize.py")
        if folder != here and os.path.isfile(path):
            with open(path, "rb") as file:
                exec(compile(file.read(), path, "exec"), {"__name__": __name__, "__file__": path})
            return


# ``socket`` takes these from ``_socket``, which is much cheaper to import.
vars(_socket).update(
    getaddrinfo=getaddrinfo, gethostbyname=gethostbyname, gethostbyname_ex=gethostbyname_ex
)
if __name__ == "sitecustomize":
    _run_shadowed()
