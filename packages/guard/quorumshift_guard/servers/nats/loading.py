"""Loads a snapshot's streams into a running cluster, for ``quorumshift raft restore``."""

import asyncio
import base64
import contextlib
import json
import math
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import quote_plus
from zipfile import BadZipFile, ZipFile

from nats import errors
from nats.aio.client import Client
from nats.js import JetStreamContext
from nats.js.errors import NoStreamResponseError

from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.domain.snapshots.retention import DAY_SECONDS, format_snapshot_timestamp
from quorumshift_guard.servers.nats import jetstream
from quorumshift_guard.servers.nats.client import NatsClient, NoAnswerError
from quorumshift_guard.servers.nats.jetstream import (
    MANIFEST,
    OMITTED,
    REPLY_SECONDS,
    ApiError,
    call,
)
from quorumshift_guard.servers.nats.replies import Json, Server
from quorumshift_guard.servers.nats.restore_plan import (
    Action,
    build_loading_config,
    compute_last_sequence,
    has_newer_message,
    plan_restore,
)
from quorumshift_guard.servers.nats.snapshots import explain_omission, save_streams

_CHUNK_BYTES = 1 << 18
_LOAD_SECONDS = 900.0
"""Before 2.15, the server unpacks the whole stream before it acknowledges the last chunk."""
_POLL_SECONDS = 0.2
SETTLING_SECONDS = 60.0
"""Once, 30 seconds after it has read its metadata, a server deletes the consumers that the cluster
doesn't list (``checkForOrphans``). That includes those of a stream that it's still loading."""
_MAX_SETTLING_WAITS = 5
_REFUSALS = {
    Action.REFUSE: "{0} was NOT restored, because it has messages that the snapshot lacks. To save "
    "those to a file and replace them, add --overwrite {0}",
    Action.OFFLINE: "{0} was NOT restored, because it exists but doesn't respond. Wait for its "
    "servers and run this command again, or add --overwrite {0}, which deletes it",
    Action.POSTPONE: "{0} was NOT restored, because a stream that it copies from wasn't",
}


@dataclass(frozen=True, slots=True)
class Loader:
    """``overwrite`` has the ``ACCOUNT/STREAM`` names whose messages may be replaced. ``patience``
    is how many seconds the replicas may go without progress. ``report`` prints a line."""

    client: NatsClient
    address: str
    file: Path
    overwrite: Collection[str]
    patience: float
    report: Callable[[str], None]

    def run(self) -> list[str]:
        """Restore what's missing, and return a sentence about each stream that isn't restored.
        Raises ``InvalidRequest`` and ``ObservationFailed``."""
        manifest = _read_manifest(self.file)
        names = {f"{account}/{name}" for account in manifest for name in manifest[account]}
        if unknown := set(self.overwrite) - names:
            raise InvalidRequest(f"--overwrite: the snapshot has no ACCOUNT/STREAM {min(unknown)}")
        if not names:
            return ["This snapshot has no streams. `quorumshift snapshot` lists the earlier ones"]
        self._wait_until_settled()
        with ZipFile(self.file) as archive:
            problems = [
                problem
                for account, saved in manifest.items()
                for problem in asyncio.run(self._connect_and_restore(archive, account, saved))
            ]
            omitted = json.loads(archive.read(OMITTED)) if OMITTED in archive.namelist() else []
        return problems + [
            f"{title} was NOT restored, because the server couldn't back up a memory stream"
            for title in omitted
        ]

    def _wait_until_settled(self) -> None:
        for _ in range(_MAX_SETTLING_WAITS):
            (server,) = self.client.servers([self.address], {})  # also finds the TLS handshake
            if not isinstance(server, Server):
                raise ObservationFailed(f"nothing was restored: {server.why}")
            if server.newest_route_age >= SETTLING_SECONDS:
                return
            seconds = math.ceil(SETTLING_SECONDS - server.newest_route_age)
            self.report(f"Waiting {seconds} s, because a new server can drop restored consumers.")
            time.sleep(seconds)
        raise ObservationFailed(
            "nothing was restored: servers keep starting or reconnecting. Run this command again "
            "once they're stable"
        )

    def _locate_marker(self, title: str) -> Path:
        """Return the empty file that exists while this ``ACCOUNT/STREAM`` is being loaded."""
        return self.file.with_name(f"{self.file.name}.{quote_plus(title)}.loading")

    def _is_leftover(self, title: str, saved: Json) -> bool:
        """Whether a stream that doesn't respond is only what an interrupted restore left behind.
        The servers' reports alone don't prove that, because they omit a stream with unreadable
        files."""
        if not self._locate_marker(title).is_file():
            return False
        (server,) = self.client.servers([self.address], {})
        copies = self.client.read_copies(server, title) if isinstance(server, Server) else None
        return copies is not None and not any(has_newer_message(one, saved) for one in copies)

    async def _connect_and_restore(
        self, archive: ZipFile, account: str, saved: Mapping[str, Json]
    ) -> list[str]:
        try:
            async with self.client.connected(self.address, DAY_SECONDS, account) as connection:
                return await self._restore(connection, archive, account, saved)
        except (NoAnswerError, ApiError) as error:
            is_denied = isinstance(error, NoAnswerError) and any(error.status.denied)
            why = self.client.explain_login(account, error) if is_denied else error
            raise ObservationFailed(
                f"the restore of account {account} is incomplete: {why}. To continue it, run this "
                "command again"
            ) from None

    async def _restore(
        self, connection: Client, archive: ZipFile, account: str, saved: Mapping[str, Json]
    ) -> list[str]:
        live = await jetstream.list_streams(connection, skips_offline=True)
        chosen = [name for name in saved if f"{account}/{name}" in self.overwrite]
        for name in saved.keys() & {name for name in live if not live[name]}:
            if await asyncio.to_thread(
                self._is_leftover, f"{account}/{name}", saved[name]["state"]
            ):
                chosen.append(name)
        plan = plan_restore(saved, live, chosen)
        replaced = {name: live[name] for name in plan if plan[name] is Action.OVERWRITE}
        if replaced := {name: stream for name, stream in replaced.items() if stream}:
            await self._save_replaced(connection, account, replaced)
        loaded = [name for name in plan if plan[name] in (Action.LOAD, Action.OVERWRITE)]
        # Delete first, or a recreated mirror would begin to copy its restored origin.
        for name in reversed(loaded):
            if name in live:
                await _delete_if_unchanged(connection, name, live[name])
        problems = []
        for name, action in plan.items():
            title = f"{account}/{name}"
            if action in _REFUSALS:
                problems.append(_REFUSALS[action].format(title))
                continue
            if name in loaded:
                with contextlib.suppress(OSError):  # the folder may be read-only
                    self._locate_marker(title).touch()
                await _load(connection, archive, title, saved[name])
                with contextlib.suppress(OSError):
                    self._locate_marker(title).unlink()
            if gap := await self._wait_until_whole(connection, saved[name]):
                problems.append(
                    f"{title} is NOT completely restored: {gap}. Run this command again to keep "
                    f"waiting, or add --overwrite {title} to load the stream again"
                )
            elif action is Action.KEEP:
                self.report(f"Kept {title}, which survived or was already restored.")
            else:
                replicas, consumers = (
                    saved[name]["config"]["num_replicas"],
                    saved[name]["consumers"],
                )
                self.report(
                    f"Restored {title} (replicas: {replicas}, consumers: {len(consumers)})."
                )
        return problems

    async def _save_replaced(
        self, connection: Client, account: str, streams: Mapping[str, Json]
    ) -> None:
        file = self.file.with_name(
            f"replaced-{account}-{format_snapshot_timestamp(time.time())}.db"
        )
        file.touch(0o600, exist_ok=False)
        omitted: list[str] = []
        with ZipFile(file, "w") as archive:
            saved = await save_streams(connection, archive, account, streams, omitted)
            archive.writestr(MANIFEST, json.dumps({account: saved}))
        if omitted:
            file.unlink()
            raise InvalidRequest(f"--overwrite: {explain_omission(omitted)}")
        self.report(f"Saved the streams that will be replaced to {file}. To undo, restore that.")

    async def _wait_until_whole(self, connection: Client, saved: Json) -> str:
        """Return an empty string, or what the stream still lacks once it has stopped improving."""
        last_gap, deadline = "", 0.0
        while gap := await _find_gap(connection, saved) or await _reset_sources(connection, saved):
            if gap != last_gap:
                last_gap, deadline = gap, time.monotonic() + self.patience
            elif time.monotonic() > deadline:
                break
            await asyncio.sleep(_POLL_SECONDS)
        return gap


def _read_manifest(file: Path) -> dict[str, dict[str, Json]]:
    """Check the whole archive, so that a damaged one changes nothing, and return its manifest."""
    try:
        with ZipFile(file) as archive:
            if damaged := archive.testzip():
                raise BadZipFile(f"{damaged} is damaged")
            return dict(json.loads(archive.read(MANIFEST)))
    except (OSError, BadZipFile, KeyError, ValueError) as error:
        raise InvalidRequest(
            f"{file} is not a complete snapshot of NATS ({error}). Download it again"
        ) from None


async def _delete_if_unchanged(connection: Client, name: str, stream: Json) -> None:
    """Detach a stream from its subjects, and delete it unless it has accepted another message."""
    config = stream.get("config", {})
    if config.get("subjects") and not config.get("sealed"):
        detached = {**config, "subjects": [f"quorumshift-restore.{name}"]}
        await call(connection, f"STREAM.UPDATE.{name}", detached)
        state = (await call(connection, f"STREAM.INFO.{name}"))["state"]
        if state["last_seq"] != stream["state"]["last_seq"]:
            await call(connection, f"STREAM.UPDATE.{name}", config)
            raise ApiError(f"an application is writing to stream {name}, so stop that first")
    await call(connection, f"STREAM.DELETE.{name}")


async def _load(connection: Client, archive: ZipFile, folder: str, saved: Json) -> None:
    operation = f"STREAM.RESTORE.{saved['config']['name']}"
    request = {"config": build_loading_config(saved), "state": saved["state"]}
    subject = (await call(connection, operation, request))["deliver_subject"]
    with archive.open(f"{folder}/snapshot") as file:
        while chunk := file.read(min(_CHUNK_BYTES, connection.max_payload)):
            reply = await connection.request(subject, chunk, REPLY_SECONDS)
            jetstream.parse_reply(reply, operation)
    reply = await connection.request(subject, b"", _LOAD_SECONDS)
    last = jetstream.parse_reply(reply, operation)["state"]["last_seq"]
    publisher = connection.jetstream(timeout=REPLY_SECONDS)
    with archive.open(f"{folder}/updates") as file:
        for sequence, subject, headers, data in map(json.loads, file):
            if sequence > last:  # an older server's snapshot may include some updates
                # The conditions of the original publisher refer to other sequence numbers.
                kept = {
                    header: value
                    for header, value in (headers or {}).items()
                    if not header.startswith(("Nats-Expected-", "Nats-Batch-", "Nats-Msg-Id"))
                }
                await _publish_when_ready(publisher, subject, base64.b64decode(data), kept)


async def _publish_when_ready(
    publisher: JetStreamContext, subject: str, data: bytes, headers: dict[str, str]
) -> None:
    """A stream subscribes to its subjects just after it reports that it's restored."""
    async with asyncio.timeout(REPLY_SECONDS):
        while True:
            with contextlib.suppress(NoStreamResponseError):  # nobody received the message
                await publisher.publish(subject, data, headers=headers or None)
                return
            await asyncio.sleep(_POLL_SECONDS)


async def _reset_sources(connection: Client, saved: Json) -> str:
    """Undo ``build_loading_config``, or return which source has to connect first."""
    config, loading = saved["config"], build_loading_config(saved)
    if loading == config:
        return ""
    stream = await call(connection, f"STREAM.INFO.{config['name']}")
    if stream["config"].get("sources") != loading["sources"]:
        return ""
    resumed = {source["name"] for source in loading["sources"] if source not in config["sources"]}
    for source in stream["sources"]:
        if source["name"] in resumed and (source["active"] < 0 or source.get("error")):
            return f"its source {source['name']} isn't connected"
    await call(connection, f"STREAM.UPDATE.{config['name']}", config)
    return ""


async def _find_gap(connection: Client, saved: Json) -> str:
    """Return what a stream, its replicas or its consumers lack, or an empty string. The stream's
    replicas come first, because their progress is what a large stream's consumers wait for."""
    name = saved["config"]["name"]
    try:
        stream = await call(connection, f"STREAM.INFO.{name}")
        if lag := _describe_lag(stream):
            return lag
        consumers = await jetstream.list_consumers(connection, name)
    except (ApiError, errors.NoRespondersError, errors.TimeoutError) as error:
        return str(error)
    if (last := stream["state"]["last_seq"]) < compute_last_sequence(saved):
        return f"it ends at message {last} instead of {compute_last_sequence(saved)}"
    for consumer, floor in saved["consumers"].items():
        if consumer not in consumers:
            return f"consumer {consumer} is missing"
        if (found := consumers[consumer]["ack_floor"]["consumer_seq"]) < floor:
            return f"consumer {consumer} has acknowledged {found} deliveries instead of {floor}"
        if lag := _describe_lag(consumers[consumer]):
            return lag
    return ""


def _describe_lag(group: Json) -> str:
    return ", ".join(
        f"a replica on {peer['name']} is {peer.get('lag', 0)} entries behind"
        for peer in group["cluster"].get("replicas") or ()
        if not peer["current"]
    )
