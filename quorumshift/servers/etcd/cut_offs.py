"""Keeps the record of the access that was taken away in etcd (``domain/etcd_cut_offs.py``)."""

import contextlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.access import Access
from quorumshift.adapters.connection import CallFailed
from quorumshift.adapters.http import post
from quorumshift.domain.errors import QuorumshiftError, Transient
from quorumshift.domain.etcd_cut_offs import (
    AccessRecord,
    Grant,
    describe_cut_offs,
    find_restricted,
    list_changes,
    list_readmissions,
)
from quorumshift.domain.etcd_users import UNFINISHED, parse_records
from quorumshift.domain.recovery.quorum_recovery import KeptOut
from quorumshift.domain.text import and_list
from quorumshift.logs import logger
from quorumshift.ports.raft import RecordFile
from quorumshift.servers.etcd.signing_client import SigningEtcdClient

_SECONDS = 8.0
_FAILURES = (QuorumshiftError, CallFailed, ValueError, LookupError, TypeError)
_CHECK_BY_HAND = "As root, delete any user and revoke any role that must stay cut off."


@dataclass(frozen=True, slots=True)
class EtcdCutOffs:
    """Implements ``ports.CutOffs`` for a cluster that has ``raft.secure``."""

    client: SigningEtcdClient
    access: Access
    file: RecordFile
    recovery_port: int

    def record(self, leader: str) -> None:
        try:
            stored = AccessRecord()
            with contextlib.suppress(ValueError, LookupError, TypeError):  # replaces a damaged one
                stored = self._read()
            if (current := self._update(stored, leader)) != stored:
                self._write(current)
        except _FAILURES as error:
            logger.warning("The changes to etcd's users were not recorded: %s", error)

    def preview(self, leader: str) -> str:
        try:
            record = self._update(self._read(), leader) if leader else self._read()
        except _FAILURES as error:
            return f"Deleted users may come back, because their record is unreadable ({error})."
        return _describe(record)

    def send(self, address: str) -> None:
        """A launcher from 0.12.0 responds with 404, and :meth:`confirm` then makes the changes."""
        try:
            if (record := self._read()).changes_a_restore:
                body = record.to_json()
                post(address, self.recovery_port, "/cut-offs", body, _SECONDS, self.access.security)
        except _FAILURES as error:
            logger.warning("The record of deleted users was not sent to %s: %s", address, error)

    def confirm(self, leader: str) -> KeptOut | None:
        try:
            record = self._read()
            if not record.changes_a_restore:
                return None
            seen = self._observe(leader)
            if _is_missing_changes(record, seen):
                for path, body in list_changes(record, self.access.known.token_key):
                    self.client.post(leader, f"/v3/auth/{path}", body, _SECONDS)
                seen = self._observe(leader)
            if _is_missing_changes(record, seen):
                raise Transient("etcd refused the changes")
            self._write(record.update(seen))
        except _FAILURES as error:
            return KeptOut(f"DELETED USERS MAY BE BACK ({error}). {_CHECK_BY_HAND}")
        if not record.cut_off:
            return None
        advice = (
            "If that was a mistake, run the matching line as root. `etcdctl user add` asks for the "
            "password in that user's secret."
        )
        return KeptOut(f"{_describe(record)} {advice}", tuple(list_readmissions(record)))

    def _read(self) -> AccessRecord:
        text = self.file.read()
        return AccessRecord.parse(json.loads(text)) if text else AccessRecord()

    def _write(self, record: AccessRecord) -> None:
        self.file.write(json.dumps(record.to_json()))

    def _update(self, record: AccessRecord, leader: str) -> AccessRecord:
        """Reading the users adds entries to the Raft log, after which an idle cluster's snapshot
        would never be skipped. So only read them if they have changed."""
        if self.client.has_same_users(leader, record.cluster, record.revision, _SECONDS):
            return record
        return record.update(self._observe(leader))

    def _observe(self, leader: str) -> AccessRecord:
        """Read the users and roles. A launcher's record without its user shows a deletion."""
        status = self._call(leader, "status")
        users = self._call(leader, "user/list").get("users", ())
        roles = self._call(leader, "role/list").get("roles", ())
        grants = {Grant(user) for user in users}
        for user in users:
            own_roles = self._call(leader, "user/get", name=user).get("roles", ())
            grants |= {Grant(user, role) for role in own_roles}
        for role in roles:
            if not role.startswith("quorumshift:"):
                grants |= set(self._read_permissions(leader, role))
        records = parse_records(self.access.known.token_key, roles)
        created = {user for user, hashes in records.items() if hashes != {UNFINISHED}}
        deleted = frozenset(map(Grant, created.difference(users)))
        restricted = find_restricted(created.intersection(users), grants)
        cluster, revision = status["header"]["cluster_id"], int(status.get("authRevision", 0))
        return AccessRecord(cluster, revision, frozenset(grants), deleted, restricted)

    def _read_permissions(self, leader: str, role: str) -> Iterator[Grant]:
        for permission in self._call(leader, "role/get", role=role).get("perm", ()):
            key, end = permission.get("key", ""), permission.get("range_end", "")
            for verb in ("READ", "WRITE"):
                if verb in permission.get("permType", "READ"):  # JSON omits the default
                    yield Grant("", role, verb, key, end)

    def _call(self, address: str, path: str, **body: str) -> Any:
        response = self.client.post(address, f"/v3/auth/{path}", body, _SECONDS)
        if not response.ok:
            raise Transient(f"{address} returned {response.message}")
        return response.body


def _is_missing_changes(record: AccessRecord, seen: AccessRecord) -> bool:
    """Whether any access is back, or a launcher would create a user with its former access."""
    unrecorded = set(record.deleted_users) - set(seen.deleted_users)
    absent = set(map(Grant, record.limited_users)) - seen.grants
    return bool(unrecorded or absent or record.cut_off & seen.grants)


def _describe(record: AccessRecord) -> str:
    if not (phrases := describe_cut_offs(record)):
        return ""
    return f"An administrator has removed {and_list(phrases)}, and a restore doesn't undo that."
