"""Saves every account's streams and their consumers as one ZIP archive.

``ACCOUNT/STREAM/snapshot`` is what JetStream's snapshot API sent, and ``ACCOUNT/STREAM/updates``
has the messages that may have replaced some of that meanwhile. The archive is whole or isn't saved,
except that it only lists the memory streams that a server older than 2.15 can't save.
"""

import asyncio
import base64
import json
import os
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import IO
from zipfile import ZipFile

from nats import errors
from nats.aio.client import Client
from nats.js.api import ConsumerConfig, DeliverPolicy

from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.logs import logger
from quorumshift.servers.snapshots import CHUNK_BYTES
from quorumshift_guard.servers.nats import jetstream
from quorumshift_guard.servers.nats.client import NatsClient, NoAnswerError
from quorumshift_guard.servers.nats.config import MANUAL
from quorumshift_guard.servers.nats.jetstream import (
    MANIFEST,
    OMITTED,
    REPLY_SECONDS,
    ApiError,
    call,
)
from quorumshift_guard.servers.nats.replies import Json, Server

_SNAPSHOT_FAILED = 10064
_END_STATUS = "204"


class _UnsupportedStorageError(Exception):
    """The server can't take a snapshot of a memory stream."""


class StreamSnapshots:
    """Implements ``ports.SnapshotSource``."""

    def __init__(self, client: NatsClient) -> None:
        self._client = client

    def snapshot(self, address: str, seconds: float) -> Iterator[bytes]:
        """Stream the archive. Each stream's leader sends its data through the server at
        ``address``, no faster than the caller takes it."""
        self._client.access.refresh()
        (server,) = self._client.servers([address], {})
        if not isinstance(server, Server) or not server.accounts:
            why = f"{address} runs no JetStream" if isinstance(server, Server) else server.why
            raise Transient(f"no snapshot was saved: {why}; try again")
        read_end, write_end = os.pipe()

        def write() -> None:
            with open(write_end, "wb") as pipe, ZipFile(pipe, "w") as archive:
                asyncio.run(self._save(archive, server, seconds))

        # If the caller stops early, closing the pipe ends the thread.
        with ThreadPoolExecutor(1) as executor, open(read_end, "rb") as pipe:
            writing = executor.submit(write)
            while piece := pipe.read(CHUNK_BYTES):
                yield piece
            writing.result()

    async def _save(self, archive: ZipFile, server: Server, seconds: float) -> None:
        deadline = asyncio.get_running_loop().time() + seconds
        manifest: dict[str, dict[str, Json]] = {}
        omitted: list[str] = []
        for account in server.accounts:
            left = deadline - asyncio.get_running_loop().time()
            try:
                async with self._client.connected(server.address, left, account) as connection:
                    streams = await jetstream.list_streams(connection)
                    manifest[account] = await save_streams(
                        connection, archive, account, streams, omitted
                    )
            except (NoAnswerError, ApiError) as error:
                if isinstance(error, NoAnswerError) and any(error.status.denied):
                    raise SnapshotFailed(
                        f"no snapshot was saved: {self._client.explain_login(account, error)}"
                    ) from None
                raise Transient(
                    f"no snapshot was saved: account {account}: {error}; try again"
                ) from None
        if omitted:
            if not any(manifest.values()):  # an empty snapshot must not pass for a backup
                raise SnapshotFailed(f"no snapshot was saved: {explain_omission(omitted)}")
            logger.warning("The snapshot has only file streams: %s", explain_omission(omitted))
            archive.writestr(OMITTED, json.dumps(omitted))
        archive.writestr(MANIFEST, json.dumps(manifest))


def explain_omission(titles: list[str]) -> str:
    """Say why these ``ACCOUNT/STREAM`` names weren't saved, and how to fix that."""
    return (
        f"this nats-server can't back up a memory stream ({', '.join(titles)}). Upgrade to 2.15, "
        f"or use file storage ({MANUAL})"
    )


async def save_streams(
    connection: Client,
    archive: ZipFile,
    account: str,
    streams: Mapping[str, Json],
    omitted: list[str],
) -> dict[str, Json]:
    """Add the streams to the archive, and return their entries for the manifest. Append to
    ``omitted`` those that the server has no way to save.

    A mirror or source is saved before its origin. If it were ahead after a restore, it would skip
    the new messages that reuse the sequence numbers that it has seen.
    """
    saved = {}
    for name in reversed(jetstream.sort_origins_first(streams)):
        try:
            saved[name] = await _save_stream(connection, archive, account, name)
        except _UnsupportedStorageError:
            omitted.append(f"{account}/{name}")
        except ApiError, errors.Error:
            if name in await jetstream.list_streams(connection):  # or else it was just deleted
                raise
    return saved


async def _save_stream(connection: Client, archive: ZipFile, account: str, name: str) -> Json:
    folder = f"{account}/{name}"
    sources = (await call(connection, f"STREAM.INFO.{name}")).get("sources") or []
    before = await jetstream.list_consumers(connection, name)
    with archive.open(f"{folder}/snapshot", "w", force_zip64=True) as file:
        header = await _download(connection, name, file)
    with archive.open(f"{folder}/updates", "w", force_zip64=True) as file:
        updates = await _save_updates(connection, header, file)
    after = await jetstream.list_consumers(connection, name)
    # A restore checks that each consumer has acknowledged at least this many deliveries.
    floors = {
        consumer: min(listed[consumer]["ack_floor"]["consumer_seq"] for listed in (before, after))
        for consumer in before.keys() & after.keys()
    }
    saved = {"config": header["config"], "state": header["state"]}
    return {**saved, "updates": updates, "consumers": floors, "sources": sources}


async def _download(connection: Client, name: str, file: IO[bytes]) -> Json:
    """Write a stream's snapshot, and return the stream's configuration and state."""
    chunks = await connection.subscribe(connection.new_inbox())
    try:
        header = await call(
            connection, f"STREAM.SNAPSHOT.{name}", {"deliver_subject": chunks.subject}
        )
    except ApiError as error:
        if error.code == _SNAPSHOT_FAILED and "no impl" in str(error):
            raise _UnsupportedStorageError from None
        raise
    count = 0
    while (chunk := await chunks.next_msg(REPLY_SECONDS)).data:
        file.write(chunk.data)
        count += 1
        if chunk.reply:  # it ends with the chunk's number, and only the last chunk has none
            if not chunk.reply.endswith(f".{count}"):
                raise ApiError(f"a part of stream {name} was lost in transit")
            await connection.publish(chunk.reply)
    await chunks.unsubscribe()
    end = chunk.headers or {}
    if not count or end.get("Status", _END_STATUS) != _END_STATUS:
        raise ApiError(f"the snapshot of stream {name} ended early ({end.get('Description')})")
    return header


async def _save_updates(connection: Client, header: Json, file: IO[bytes]) -> int:
    """Write the messages that arrived during the snapshot as lines of JSON, and count them.

    The server leaves out a message that was replaced before it was read, and also its replacement.
    Without these updates, a key or object that was overwritten meanwhile would be missing.
    """
    config, last = header["config"], header["state"]["last_seq"]
    replaces = config["max_msgs_per_subject"] > 0 or config.get("allow_rollup_hdrs")
    # A copy catches up from its origin, and the others would store something else than we publish.
    excluded = ("mirror", "sources", "subject_transform", "allow_msg_counter")
    if not replaces or config["retention"] != "limits" or any(map(config.get, excluded)):
        return 0
    state = (await call(connection, f"STREAM.INFO.{config['name']}"))["state"]
    if state["last_seq"] == last:
        return 0
    messages = await connection.jetstream(timeout=REPLY_SECONDS).subscribe(
        ">",
        stream=config["name"],
        ordered_consumer=True,
        config=ConsumerConfig(opt_start_seq=last + 1),
        deliver_policy=DeliverPolicy.BY_START_SEQUENCE,
    )
    consumer, count = await messages.consumer_info(), 0
    pending = consumer.num_pending or (consumer.delivered and consumer.delivered.consumer_seq)
    while pending:
        message = await messages.next_msg(REPLY_SECONDS)
        sequence, pending = message.metadata.sequence.stream, message.metadata.num_pending
        line = [sequence, message.subject, message.headers, base64.b64encode(message.data).decode()]
        file.write(f"{json.dumps(line)}\n".encode())
        count += 1
    await call(connection, f"CONSUMER.DELETE.{config['name']}.{consumer.name}")
    await messages.unsubscribe()
    return count
