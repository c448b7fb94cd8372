"""Reads the task's settings, finds its peers, runs child processes and issues its certificate."""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import http.client
import json
import os
import re
import shutil
import signal
import socket
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

_METADATA_URL_VARIABLE = "ECS_CONTAINER_METADATA_URI_V4"
_METADATA_SECONDS = 10.0


class LaunchError(Exception):
    """The task cannot continue. The message gives the cause and the fix."""


@dataclass(frozen=True, slots=True)
class Task:
    """One task of the service. All tasks have the same ports."""

    address: str
    peers_name: str
    """The service's name in Cloud Map."""
    service_port: int
    """Where users connect."""
    raft_port: int
    """Where the server itself answers."""
    peer_port: int
    control_port: int
    stop_seconds: float
    """The time from SIGTERM to SIGKILL."""
    memory: int = 2 << 30
    """The bytes that the launcher and the server may use together."""
    directory: Path = field(default_factory=Path.cwd)
    node: str = field(default_factory=lambda: os.urandom(8).hex())
    """An id that distinguishes this task from an earlier one with the same address."""

    async def peers(self) -> frozenset[str]:
        """Resolve the service's Cloud Map name, and return those addresses along with this task's
        own. Cloud Map returns up to eight addresses, and not always the same ones."""
        try:
            records = await asyncio.get_running_loop().getaddrinfo(
                self.peers_name, None, family=socket.AF_INET, type=socket.SOCK_STREAM
            )
        except OSError:  # no task is registered yet
            records = []
        return frozenset({self.address, *(str(entry[4][0]) for entry in records)})


def read_task(environment: Mapping[str, str] = os.environ) -> Task:
    """Build the task's settings from environment variables and the ECS task metadata endpoint.
    Raises :class:`LaunchError`."""

    def read_variable(name: str, config_key: str) -> str:
        if not environment.get(name):
            raise LaunchError(
                f"environment variable {name} is not set. The stack sets it when {config_key} is "
                "configured"
            )
        return environment[name]

    def read_number(name: str) -> int:
        value = read_variable(name, "[raft] bootstrap_port")
        if not value.isdecimal() or int(value) > 65535:
            raise LaunchError(
                f"environment variable {name} must be a number from 0 to 65535, not {value!r}"
            )
        return int(value)

    return Task(
        peers_name=read_variable("QUORUMSHIFT_PEERS", "[discovery] cloud_map"),
        service_port=read_number("QUORUMSHIFT_SERVICE_PORT"),
        raft_port=read_number("QUORUMSHIFT_RAFT_PORT"),
        peer_port=read_number("QUORUMSHIFT_PEER_PORT"),
        control_port=read_number("QUORUMSHIFT_BOOTSTRAP_PORT"),
        stop_seconds=read_number("QUORUMSHIFT_STOP_SECONDS"),
        address=_fetch_own_address(environment),
        memory=_fetch_memory_limit(environment),
    )


def _fetch_own_address(environment: Mapping[str, str]) -> str:
    try:
        return str(_fetch_metadata(environment)["Networks"][0]["IPv4Addresses"][0])
    except (LookupError, TypeError) as error:
        raise LaunchError(
            f"the task metadata endpoint did not return an IPv4 address ({error!r}). The task "
            "must use the awsvpc network mode"
        ) from None


def _fetch_memory_limit(environment: Mapping[str, str]) -> int:
    """Return the lowest of the container's, the task's and the machine's memory."""
    limits = [os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")]
    for path in ("", "/task"):
        if mebibytes := _fetch_metadata(environment, path).get("Limits", {}).get("Memory"):
            limits.append(int(mebibytes) << 20)
    return min(limits)


def _fetch_metadata(environment: Mapping[str, str], path: str = "") -> Any:
    if not (url := environment.get(_METADATA_URL_VARIABLE)):
        raise LaunchError(
            f"environment variable {_METADATA_URL_VARIABLE} is not set, so this is not an ECS "
            "task. To try the launcher locally, run `quorumshift rehearse`"
        )
    parts = urlsplit(url + path)
    try:
        connection = http.client.HTTPConnection(parts.netloc, timeout=_METADATA_SECONDS)
        with contextlib.closing(connection):
            connection.request("GET", parts.path)
            return json.load(connection.getresponse())
    except (OSError, http.client.HTTPException, ValueError) as error:
        raise LaunchError(f"the task metadata endpoint did not respond ({error!r})") from None


def check_ports(address: str, ports: Mapping[str, int]) -> None:
    """Raise :class:`LaunchError` if any of ``ports`` (configuration key → port) cannot be opened.

    The server starts only once it's admitted, so it would find the problem after traffic had moved.
    """
    for key, port in ports.items():
        try:
            socket.create_server((address, port)).close()
        except OSError as error:
            raise LaunchError(
                f"cannot listen on {address}:{port} ({key}): {os.strerror(error.errno or 0)}. "
                "Stop the process that is using this port, or choose another port"
            ) from None


# The server's process, and its tools. None of them outlives the launcher.


_PR_SET_PDEATHSIG = 1


async def spawn(command: Sequence[str], **streams: Any) -> asyncio.subprocess.Process:
    """Start a program that the kernel kills if the launcher dies.

    The program inherits the environment, except for ``QUORUMSHIFT_*`` variables, which hold
    secrets. Raises :class:`LaunchError` if the program is missing or not executable.
    """
    prctl = ctypes.CDLL(None).prctl
    launcher_pid = os.getpid()

    def end_with_launcher() -> None:  # between fork and exec
        prctl(_PR_SET_PDEATHSIG, int(signal.SIGKILL))
        if os.getppid() != launcher_pid:  # the launcher died before prctl took effect
            os._exit(1)

    try:
        return await asyncio.create_subprocess_exec(
            *command,
            stdin=asyncio.subprocess.DEVNULL,
            env={k: v for k, v in os.environ.items() if not k.startswith("QUORUMSHIFT_")},
            start_new_session=True,  # a signal to the group reaches the launcher alone
            preexec_fn=end_with_launcher,
            **streams,
        )
    except OSError as error:
        program_path = shutil.which(command[0], os.F_OK) or command[0]
        raise LaunchError(
            f"cannot run {program_path}: {error.strerror}. The program must be on the image's "
            "PATH, executable, and built for the task's architecture"
        ) from None


async def run_tool(*command: str) -> str:
    """Run a command, and return its combined stdout and stderr.

    Raises :class:`LaunchError` with the last line of output if the command fails. If the output
    ends with the usage text, that's the last line before it.
    """
    tool = await spawn(command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT)
    stdout, _ = await tool.communicate()
    printed = stdout.decode(errors="replace").strip()
    if tool.returncode:
        before_usage = printed.partition("\nUsage:")[0].rstrip()
        last_line = before_usage.rpartition("\n")[2] or "no output"
        raise LaunchError(
            f"`{' '.join(command[:2])}` {describe_exit(tool.returncode)}: {last_line}"
        )
    return printed


async def stop_process(process: asyncio.subprocess.Process, seconds: float) -> None:
    """Stop a process and wait for it: SIGTERM, then SIGKILL after ``seconds`` (0: at once)."""
    with contextlib.suppress(ProcessLookupError):
        if seconds:
            process.terminate()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(process.wait(), seconds)
        process.kill()
    await process.wait()


def describe_exit(code: int) -> str:
    """Describe a process's return code, as a phrase that follows the program's name."""
    return f"was killed by signal {-code}" if code < 0 else f"exited with code {code}"


# A certificate for this task, issued at its start.
#
# Peers check a certificate against the address that they dial, and a task's address is not known
# before it starts. So each task gets the CA as two secrets, and issues its own with openssl.


CA, CA_KEY = "QUORUMSHIFT_TLS_CA", "QUORUMSHIFT_TLS_CA_KEY"
_CERTIFICATE_DAYS = 3650
"""The certificate's lifetime. A task cannot renew it, and its key is lost when it stops."""


@dataclass(frozen=True, slots=True)
class Certificate:
    """The three PEM files of a task's TLS identity."""

    authority: Path
    certificate: Path
    key: Path

    def build_client_context(
        self, protocol: str = "http/1.1", *, anonymous: bool = False
    ) -> ssl.SSLContext:
        """Build the TLS context for connections to other tasks. With ``anonymous``, omit this
        task's certificate, so that a forwarded request doesn't gain the task's permissions."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.authority)
        context.set_alpn_protocols([protocol])
        if not anonymous:
            context.load_cert_chain(self.certificate, self.key)
        return context

    def build_server_context(self, clients: ssl.VerifyMode = ssl.CERT_NONE) -> ssl.SSLContext:
        """Build the TLS context for the launcher's own ports. ``clients`` is whether it asks for a
        client certificate from the CA, or requires one."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.certificate, self.key)
        context.load_verify_locations(self.authority)
        context.verify_mode = clients
        context.num_tickets = 0  # each is a copy of the session, with the client's certificate
        # Only gRPC clients offer nothing but HTTP/2. JSON requests are retried only over HTTP/1.1.
        context.set_alpn_protocols(["http/1.1", "h2"])
        return context


async def issue_certificate(
    task: Task, environment: Mapping[str, str] = os.environ
) -> Certificate | None:
    """Issue the task's certificate, or return ``None`` if no CA is configured. Raises
    :class:`LaunchError`."""
    missing = [name for name in (CA, CA_KEY) if not environment.get(name)]
    if len(missing) == 2:
        return None
    if missing:
        raise LaunchError(f"TLS requires both {CA} and {CA_KEY}, but {missing[0]} is not set")
    folder = task.directory / "tls"
    folder.mkdir(mode=0o700, exist_ok=True)
    files = Certificate(folder / "ca.pem", folder / "task.pem", folder / "task.key")
    files.authority.write_text(environment[CA])
    names = f"subjectAltName=IP:{task.address},DNS:{task.peers_name}"
    # No common name: etcd would take it for a user, and its JSON gateway refuses that.
    await _sign(files, environment[CA_KEY], "/O=quorumshift", names)
    return files


async def issue_user_certificate(own: Certificate, user: str) -> Certificate:
    """Issue a certificate whose common name is ``user``. Raises :class:`LaunchError`."""
    stem = own.key.with_name(os.urandom(8).hex())
    files = Certificate(own.authority, stem.with_suffix(".pem"), stem.with_suffix(".key"))
    escaped = re.sub(r"[\\/+]", r"\\\g<0>", user)
    await _sign(files, os.environ[CA_KEY], f"/CN={escaped}", "keyUsage=digitalSignature")
    return files


async def _sign(files: Certificate, ca_key: str, subject: str, extension: str) -> None:
    ca_key_file = files.key.with_suffix(".ca-key")
    try:
        ca_key_file.write_text(ca_key)
        await run_tool(
            *("openssl", "req", "-x509", "-noenc", "-utf8"),
            *("-days", str(_CERTIFICATE_DAYS), "-config", os.devnull),
            *("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"),
            *("-CA", str(files.authority), "-CAkey", str(ca_key_file)),
            *("-keyout", str(files.key), "-out", str(files.certificate)),
            *("-subj", subject, "-addext", extension),
            *("-addext", "extendedKeyUsage=serverAuth,clientAuth"),
            *("-addext", "basicConstraints=critical,CA:FALSE"),
        )
    except (LaunchError, OSError) as error:
        raise LaunchError(
            f"cannot issue a certificate: {error}. {CA} and {CA_KEY} must contain a CA "
            "certificate and its unencrypted key, in PEM format"
        ) from None
    finally:
        ca_key_file.unlink(missing_ok=True)
