"""Vault, started by the starter's script, and sealed by the embedded AWS's KMS.

As one service, it has TLS, and the functions log in with their IAM roles. With a service for each
node they have a token in a secret. Either way they have only the starter's policy.
"""

from __future__ import annotations

import functools
import http.client
import json
import os
import re
import ssl
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from awsstage.core.preflight import CannotStart
from quorumshift import starter
from quorumshift_rehearsal.credentials import load_credentials
from quorumshift_rehearsal.stock.base import Image, ListedMember, NodeView, StockServer, Store

if TYPE_CHECKING:
    from awsstage.core.world import World
    from quorumshift.config import Configuration
    from quorumshift.config.settings import Settings

_PORT, _CLUSTER_PORT = 8200, 8201
_RAFT = "sys/storage/raft"
_ROOT_TOKEN = "vault-root-token"
"""The file in the stage's folder that has it."""
_KEY_VARIABLE, _KEY = "VAULT_AWSKMS_SEAL_KEY_ID", "alias/vault"
_SECRET, _TOKEN, _ROLE = "vault/guard", "only-for-this-rehearsal", "quorumshift"
_START = 'mkdir -p "${VAULT_RAFT_PATH:-.}" && exec vault-task server'


class Vault(StockServer):
    """HashiCorp Vault."""

    name = "vault"
    install = "micromamba install --channel conda-forge vault"
    ports = (_PORT, _CLUSTER_PORT)

    def __init__(self) -> None:
        self._ids: dict[str, str] = {}
        """A member's host → its id, as last listed."""
        self._newest, self._due = 0, dict[str, int]()
        """The active node's last applied index, and what it was when an address first answered."""

    def version(self) -> str:
        """See ``StockServer``."""
        program = self.program("vault")
        self.program("wget")
        if found := re.search(r"Vault v(\S+?),? ", self.output(program, "version")):
            return found[1]
        raise CannotStart(f"{program} is not HashiCorp Vault; install it: {self.install}")

    def overrides(self, plain: Configuration, *, per_node: bool) -> dict[str, Any]:
        """See ``StockServer``."""
        changed = {
            "service.port": _PORT,
            "raft.port": _PORT,
            "raft.peer_port": _CLUSTER_PORT,
            "raft.tls": "off",
            "raft.tls_name": "",
            "raft.secret": _SECRET if per_node else "",
            "raft.vault.role": "" if per_node else _ROLE,
        }
        created = {
            "service.health_command": ["vault-task", "health"],
            "service.kms_key_variable": _KEY_VARIABLE,
        }
        return changed if per_node else changed | created

    def prepare(self, world: World, configuration: Configuration) -> None:
        """Create the secret with a token, and the key of a team that has its own services."""
        secret = json.dumps({"token": _TOKEN})
        world.client("secretsmanager").create_secret(Name=_SECRET, SecretString=secret)
        if configuration.cluster.services:
            kms = world.client("kms")
            kms.create_alias(AliasName=_KEY, TargetKeyId=kms.create_key()["KeyMetadata"]["KeyId"])

    def image(self, world: World, version: str, *, per_node: bool) -> Image:
        """See ``StockServer``."""
        from awsstage.core.world import CREDENTIALS
        from quorumshift_rehearsal.security import find_openssl

        folder = world.directory / f"vault-image-{version}"
        if not folder.exists():
            folder.mkdir()
            (folder / "vault").symlink_to(self.program("vault"))
            (folder / "wget").symlink_to(self.program("wget"))
            if openssl := find_openssl():
                (folder / "openssl").symlink_to(openssl)
            (folder / "vault-task").write_bytes(starter.build_files(self.name, "")["vault-task.sh"])
            (folder / "vault-task").chmod(0o755)
        environment = {
            "PATH": f"{folder}{os.pathsep}{os.defpath}",
            "AWS_KMS_ENDPOINT": world.endpoint,  # Vault's SDK does not know AWS_ENDPOINT_URL
            **(CREDENTIALS if per_node else {}),  # the team's services have no task role
        }
        return Image(("/bin/sh", "-c", _START), environment)

    def node(self, name: str, hosts: Mapping[str, str], volume: str) -> dict[str, str]:
        """See ``StockServer``. Vault's variables win over its configuration."""
        return {
            "VAULT_RAFT_NODE_ID": name,
            "VAULT_RAFT_PATH": f"{volume}/{name}",
            "VAULT_CLUSTER_ADDR": f"https://{hosts[name]}:{_CLUSTER_PORT}",
            _KEY_VARIABLE: _KEY,
        }

    def set_up(self, world: World, configuration: Configuration, addresses: Sequence[str]) -> bool:
        """Do what docs/servers/vault.md says. Every step but the first may be repeated."""
        from quorumshift_rehearsal.security import fetch_credentials

        first, *others = addresses
        ca = fetch_credentials(world, configuration).ca
        call = functools.partial(_call, _build_tls(ca))
        file = world.directory / _ROOT_TOKEN
        if not file.exists():
            shares = {"recovery_shares": 1, "recovery_threshold": 1}
            file.write_text(call(first, "sys/init", shares)["root_token"])

        def write(path: str, **body: Any) -> Any:
            return call(first, path, body, file.read_text())

        write(f"{_RAFT}/autopilot/configuration", server_stabilization_time="2s")
        write(
            f"sys/policies/acl/{_ROLE}",
            policy=starter.build_files(self.name, "")["policy.hcl"].decode(),
        )
        if "kv/" not in call(first, "sys/mounts", None, file.read_text()):
            write("auth/token/create", id=_TOKEN, policies=[_ROLE])
            if not configuration.raft.secret:
                _allow_login(world, configuration, write)
            write("sys/mounts/kv", type="kv")
        for address in others:
            if not call(address, "sys/init")["initialized"]:
                leader = f"{'https' if ca else 'http'}://{first}:{_PORT}"
                call(address, f"{_RAFT}/join", {"leader_api_addr": leader, "leader_ca_cert": ca})
        if ca:  # see `for_operator`
            secret = json.dumps({"token": _TOKEN, "ca": ca})
            world.client("secretsmanager").put_secret_value(SecretId=_SECRET, SecretString=secret)
        return True

    def for_operator(self, settings: Settings) -> Settings:
        """Only the functions' roles may log in, so it uses the token."""
        return replace(settings, raft_secret=_SECRET, raft_options=None)

    def look(self, folder: Path, address: str, seconds: float) -> NodeView:
        """See ``StockServer``. Only the active node lists the members. A node that is back on its
        volume names the leader at once, but its vote counts only when that has reached it."""
        tls = _build_tls(load_credentials(folder).ca)
        said = _call(tls, address, "sys/leader", seconds=seconds)
        leader = said["leader_cluster_address"].removeprefix("https://").rpartition(":")[0]
        members, applied = [], said.get("raft_applied_index", 0)
        if applied < self._due.setdefault(address, self._newest) and not said["is_self"]:
            raise OSError("the node has not caught up since it started")
        if said["is_self"]:
            self._newest = applied
            token = (folder / _ROOT_TOKEN).read_text()
            listed = _call(tls, address, f"{_RAFT}/configuration", None, token, seconds)
            for one in listed["data"]["config"]["servers"]:
                host = one["address"].rpartition(":")[0]
                self._ids[host] = one["node_id"]
                members.append(ListedMember(one["node_id"], host, one["voter"]))
        return NodeView(said["node_id"], 0, self._ids.get(leader), members)

    async def connect(self, folder: Path, addresses: Callable[[], list[str]]) -> Store:
        """See ``StockServer``."""
        tls = _build_tls(load_credentials(folder).ca)
        return _Secrets((folder / _ROOT_TOKEN).read_text(), tls, addresses)


def _allow_login(world: World, configuration: Configuration, write: Callable[..., Any]) -> None:
    login = configuration.raft.options
    pages = world.client("lambda").get_paginator("list_functions").paginate()
    roles = sorted({one["Role"] for page in pages for one in page["Functions"]})
    write(f"sys/auth/{login.mount}", type="aws")
    write(
        f"auth/{login.mount}/config/client",
        **dict.fromkeys(("endpoint", "iam_endpoint", "sts_endpoint"), world.endpoint),
        sts_region=login.sts_region or "us-east-1",
        iam_server_id_header_value=login.server_id,
    )
    write(
        f"auth/{login.mount}/role/{_ROLE}",
        bound_iam_principal_arn=roles,
        resolve_aws_unique_ids=False,
        token_policies=[_ROLE],
        token_ttl="1h",
    )


@functools.cache
def _build_tls(ca: str) -> ssl.SSLContext | None:
    return ssl.create_default_context(cadata=ca) if ca else None


def _call(
    tls: ssl.SSLContext | None,
    address: str,
    path: str,
    body: Any = None,
    token: str = "",
    seconds: float = 30.0,
) -> dict[str, Any]:
    """GET, or POST a body. Adds the node's id to the response. Raises ``OSError``."""
    connection = http.client.HTTPConnection(address, _PORT, timeout=seconds)
    if tls:
        connection = http.client.HTTPSConnection(address, _PORT, timeout=seconds, context=tls)
    try:
        method, text = ("GET", None) if body is None else ("POST", json.dumps(body))
        connection.request(method, f"/v1/{path}", text, {"X-Vault-Token": token} if token else {})
        response = connection.getresponse()
        said = json.loads(response.read() or "{}")
    except (http.client.HTTPException, ValueError) as error:
        raise OSError(f"{address}: {error!r}") from error
    finally:
        connection.close()
    if response.status >= http.client.MULTIPLE_CHOICES:
        raise OSError(f"{address}: {response.status} for {path}: {said.get('errors')}")
    return said | {"node_id": response.getheader("X-Vault-Raft-Node-Id")}


class _Secrets(Store):
    """A client of the KV engine. It stays with one node, and after a failure finds an unsealed one:
    Cloud Map also lists tasks that have not joined yet, or have been removed."""

    def __init__(
        self, token: str, tls: ssl.SSLContext | None, addresses: Callable[[], list[str]]
    ) -> None:
        import aiohttp

        self._session = aiohttp.ClientSession(
            headers={"X-Vault-Token": token}, connector=aiohttp.TCPConnector(ssl=tls or True)
        )
        self._scheme = "https" if tls else "http"
        self._addresses = addresses
        self._address = ""

    async def put(self, key: str, value: str) -> str | None:
        return (await self._send("POST", key, {"value": value}))[0]

    async def get(self, key: str) -> str | None:
        return (await self._send("GET", key, None))[1].get("value")

    async def close(self) -> None:
        await self._session.close()

    async def _send(self, method: str, key: str, body: Any) -> tuple[str, dict[str, Any]]:
        address = self._address = self._address or await self._unsealed()
        url = f"{self._scheme}://{address}:{_PORT}/v1/kv/{key}"
        try:
            async with self._session.request(method, url, json=body) as response:
                said = json.loads(await response.read() or "{}")
            if not response.ok and (body or response.status != http.client.NOT_FOUND):
                raise OSError(f"{response.status} {' '.join(said.get('errors', ()))[:80]}")
        except BaseException:
            self._address = ""
            raise
        return address, said.get("data") or {}

    async def _unsealed(self) -> str:
        import aiohttp

        for address in self._addresses():
            url = f"{self._scheme}://{address}:{_PORT}/v1/sys/health?standbyok=true"
            try:
                async with self._session.get(url) as response:
                    if response.ok:
                        return address
            except aiohttp.ClientError:
                continue
        raise OSError("no node is unsealed")


SERVER = Vault()
