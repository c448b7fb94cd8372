"""Tests backups and restores with real servers.

``bench.fill`` creates a stream with 50 messages, of which the consumer ``billing`` has acknowledged
30.
"""

import asyncio
import json
import os
import signal
import time
import zipfile

import pytest
from nats.aio.client import Client
from nats.js.api import StreamSource

from guard_tests.servers.nats.backups import lose_everything, restore, save
from guard_tests.servers.nats.cluster import make_user
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift_guard.servers.nats import jetstream, loading, snapshots
from quorumshift_guard.servers.nats.replies import Server
from tests.servers.bench import until

pytestmark = pytest.mark.slow
OBJECT = os.urandom(600_000)


def read_state(bench, stream):
    return bench.do(lambda js: js.stream_info(stream)).state


def read_manifest(file):
    with zipfile.ZipFile(file) as archive:
        return json.loads(archive.read(jetstream.MANIFEST))


def read_output(capsys):
    return " ".join(capsys.readouterr().err.split())


def passes_healthz(bench, address):
    (server,) = bench.client.servers([address], {})
    return isinstance(server, Server) and not server.unready


async def fill_stores(js):
    await (await js.create_key_value(bucket="settings", replicas=3)).put("colour", b"green")
    await (await js.create_object_store("files", replicas=3)).put("report", OBJECT)
    await js.add_stream(name="mirror", mirror=StreamSource("orders"), num_replicas=3)
    await js.add_stream(name="all", sources=[StreamSource("orders")], num_replicas=3)


async def read_stores(js):
    colour = await (await js.key_value("settings")).get("colour")
    return colour.value, (await (await js.object_store("files")).get("report")).data


async def fetch_next(js, stream):
    (message,) = await (await js.pull_subscribe_bind("billing", stream)).fetch(1)
    return message.metadata.sequence.stream


@pytest.mark.parametrize(
    "release", [pytest.param("sid", marks=pytest.mark.seam("nats")), "trixie", "bookworm"]
)
def test_a_total_loss_is_restored_with_messages_positions_and_replicas(start, release, capsys):
    bench = start(release)
    replicas = {"orders": 3, "single": 1, "jobs": 3}
    bench.fill("orders", 3, consumer={})
    bench.fill("single", 1, consumer={})
    bench.fill("jobs", 3, consumer={}, retention="workqueue")
    if release == "sid":
        replicas["cache"] = 3
        bench.fill("cache", 3, consumer={}, storage="memory")
    bench.do(fill_stores)
    until(bench, "the copies", lambda: read_state(bench, "all").messages == 50)
    bench.wait_whole()
    file = save(bench)
    lose_everything(bench)
    # Applications recreate their streams and consumers as soon as they reconnect.
    bench.do(lambda js: js.add_stream(name="orders", subjects=["orders"]))
    bench.do(lambda js: js.add_consumer("orders", durable_name="billing"))
    bench.do(lambda js: js.add_stream(name="mirror", mirror=StreamSource("orders")))

    assert restore(bench, file) == 0, read_output(capsys)

    if release == "trixie":  # 2.10.27 fails its own health check until it restarts
        for address in bench.voters:
            bench.crash(address, signal.SIGTERM)
            bench.boot(address)
            until(bench, "its health", lambda address=address: passes_healthz(bench, address))
    bench.wait_whole()
    for stream, count in replicas.items():
        assert [copy.messages.last for copy in bench.copies(stream).values()] == [50] * count
        assert len(bench.copies(stream, "billing")) == count
        assert bench.do(lambda js, stream=stream: fetch_next(js, stream)) == 31
    assert bench.do(read_stores) == (b"green", OBJECT)
    bench.do(lambda js: js.publish("orders", b"new", headers={"Nats-Msg-Id": "new"}))
    for copy in ("mirror", "all"):
        until(bench, copy, lambda copy=copy: read_state(bench, copy).messages == 51)

    (source,) = bench.do(lambda js: js.stream_info("all")).config.sources
    assert not source.opt_start_seq

    capsys.readouterr()
    assert restore(bench, file) == 0
    assert "Restored" not in read_output(capsys)
    assert read_state(bench, "orders").messages == 51


def test_live_messages_are_replaced_only_on_request_and_can_be_brought_back(start, capsys):
    bench = start()
    bench.fill("orders", 3, consumer={})
    bench.fill("other", 3)
    file = save(bench)
    lose_everything(bench)
    bench.do(lambda js: js.add_stream(name="orders", subjects=["orders"], num_replicas=3))
    bench.do(lambda js: js.publish("orders", b"new", headers={"Nats-Msg-Id": "new"}))

    assert restore(bench, file) == 4
    assert "add --overwrite APP/orders" in read_output(capsys)
    assert [read_state(bench, name).messages for name in ("orders", "other")] == [1, 50]

    assert restore(bench, file, "--overwrite", "orders") == 2
    assert restore(bench, file, "--overwrite", "APP/orders") == 0
    assert (read_state(bench, "orders").messages, bench.acknowledged("orders")) == (50, 30)

    (replaced,) = bench.directory.glob("replaced-*")
    undo = replaced.rename(bench.directory / "undo.db")
    assert restore(bench, undo, "--overwrite", "APP/orders") == 0
    assert bench.do(lambda js: js.get_last_msg("orders", "orders")).data == b"new"


def test_a_message_that_arrives_just_before_an_empty_stream_is_replaced_stops_the_restore(
    start, monkeypatch, capsys
):
    bench = start()
    bench.fill("orders", 3)
    file = save(bench)
    bench.do(lambda js: js.delete_stream("orders"))
    bench.do(lambda js: js.add_stream(name="orders", subjects=["orders"], num_replicas=3))
    list_streams = jetstream.list_streams

    async def list_and_publish(connection, **options):
        streams = await list_streams(connection, **options)
        await connection.jetstream().publish("orders", b"late")
        return streams

    monkeypatch.setattr(jetstream, "list_streams", list_and_publish)
    assert restore(bench, file) == 1
    assert "an application is writing to stream orders" in read_output(capsys)
    assert bench.do(lambda js: js.publish("orders", b"x", headers={"Nats-Msg-Id": "x"})).seq == 2


@pytest.mark.parametrize(("replicas", "is_late"), [(3, False), (3, True), (1, True)])
def test_an_interrupted_restore_is_finished_by_running_it_again(
    start, replicas, is_late, monkeypatch, capsys
):
    async def write(js):
        await js.add_stream(name="large", subjects=["large"], num_replicas=replicas)
        for number in range(20):
            await js.publish("large", os.urandom(500_000), headers={"Nats-Msg-Id": str(number)})

    bench = start()
    bench.fill("done", 3, consumer={})
    bench.do(write)
    file = save(bench)
    lose_everything(bench)
    logs = list(bench.directory.glob("*.log"))
    request, chunks = Client.request, []

    async def fail_halfway(connection, subject, *arguments, **options):
        if subject.startswith("$JS.SNAPSHOT.RESTORE.large"):
            chunks.append(subject)
            if len(chunks) == 20:
                raise ConnectionResetError("the network failed")
        return await request(connection, subject, *arguments, **options)

    monkeypatch.setattr(Client, "request", fail_halfway)
    assert restore(bench, file) == 1
    assert "run this command again" in read_output(capsys)

    if is_late:  # the server gives up after 5 seconds
        until(bench, "the timeout", lambda: any("is stalled" in log.read_text() for log in logs))

    assert restore(bench, file) == 0, read_output(capsys)
    assert not list(bench.directory.glob("*.loading"))
    bench.wait_whole()
    assert [copy.messages.count for copy in bench.copies("large").values()] == [20] * replicas
    assert bench.acknowledged("done") == 30


def test_an_offline_stream_is_not_taken_for_an_interrupted_restore(start, capsys):
    bench = start()
    bench.fill("one", 1)
    file = save(bench)
    holder = bench.holder()
    bench.depose(holder)
    bench.crash(holder)
    bench.voters = (holder, *bench.running())
    (bench.directory / f"{file.name}.APP%2Fone.loading").touch()
    assert restore(bench, file, "--patience", "1") == 4
    assert "APP/one was NOT restored, because it exists but doesn't respond" in read_output(capsys)


def test_a_restore_waits_until_new_servers_have_checked_for_orphans(start, monkeypatch, capsys):
    """Without the wait, this upload would still be running 30 seconds after the servers' start."""

    async def write(js):
        for number in range(40):
            await js.publish("orders", os.urandom(500_000), headers={"Nats-Msg-Id": f"n{number}"})

    async def upload_slowly(connection, subject, *arguments, **options):
        if subject.startswith("$JS.SNAPSHOT.RESTORE") and time.monotonic() < started + 38:
            await asyncio.sleep(0.5)
        return await request(connection, subject, *arguments, **options)

    bench = start()
    bench.fill("orders", 3, consumer={})
    bench.do(write)
    file = save(bench)
    request, started = Client.request, time.monotonic()
    lose_everything(bench)
    monkeypatch.setattr(Client, "request", upload_slowly)
    assert restore(bench, file, settling=loading.SETTLING_SECONDS) == 0, read_output(capsys)
    assert bench.acknowledged("orders") == 30


def test_a_restore_that_lacks_a_consumer_is_not_reported_as_whole(start, capsys):
    bench = start()
    bench.fill("orders", 3, consumer={})
    file = save(bench)
    bench.do(lambda js: js.delete_consumer("orders", "billing"))
    assert restore(bench, file, "--patience", "1") == 4
    assert "consumer billing is missing" in read_output(capsys)


def test_a_key_that_is_overwritten_during_the_backup_is_restored(start, monkeypatch):
    """The server sends 8 MB ahead, so it hasn't read the last key when the download begins."""

    async def write(js):
        bucket = await js.create_key_value(bucket="settings", replicas=3)
        for number in range(60):
            await bucket.put(f"key-{number}", os.urandom(500_000))
        await bucket.put("last", b"old")

    async def call_and_overwrite(connection, operation, body=None):
        reply = await jetstream.call(connection, operation, body)
        if operation.startswith("STREAM.SNAPSHOT"):
            bucket = await connection.jetstream().key_value("settings")
            await bucket.update("last", b"new", last=reply["state"]["last_seq"])
        return reply

    async def read(js):
        return (await (await js.key_value("settings")).get("last")).value

    bench = start()
    bench.wait_whole()
    bench.do(write)
    monkeypatch.setattr(snapshots, "call", call_and_overwrite)
    file = save(bench)
    bench.do(lambda js: js.delete_key_value("settings"))
    assert restore(bench, file) == 0
    assert bench.do(read) == b"new"


def test_streams_may_be_created_and_deleted_during_a_backup(start, monkeypatch):
    bench = start()
    bench.fill("kept", 3)
    bench.fill("deleted", 3)
    save_streams = snapshots.save_streams

    async def change_and_save(connection, *arguments):
        await connection.jetstream().delete_stream("deleted")
        await connection.jetstream().add_stream(name="created")
        return await save_streams(connection, *arguments)

    monkeypatch.setattr(snapshots, "save_streams", change_and_save)
    assert [*read_manifest(save(bench))["APP"]] == ["kept"]


def test_no_snapshot_is_saved_while_a_stream_is_offline(start):
    bench = start()
    bench.create_streams()
    holder = bench.holder()
    bench.depose(holder)
    bench.crash(holder)
    with pytest.raises(Transient, match=r"offline or have no leader: .*one"):
        b"".join(snapshots.StreamSnapshots(bench.client).snapshot(bench.running()[0], 60))


def test_a_transfer_that_the_server_gives_up_on_is_not_saved(start, monkeypatch):
    async def write(js):
        await js.add_stream(name="large", subjects=["large"])
        for _ in range(30):
            await js.publish("large", os.urandom(500_000))

    bench = start()
    bench.wait_whole()
    bench.do(write)
    publish = Client.publish

    async def drop_acknowledgements(connection, subject, *arguments, **options):
        if not subject.startswith("$JS.SNAPSHOT.ACK"):
            await publish(connection, subject, *arguments, **options)

    monkeypatch.setattr(Client, "publish", drop_acknowledgements)
    with pytest.raises(Transient, match="ended early"):
        save(bench)


@pytest.mark.parametrize("has_user", [True, False])
def test_every_account_is_saved_or_the_backup_fails(start, has_user):
    users = [make_user("guard-OTHER" if has_user else "someone")]
    other = {"accounts": {"OTHER": {"jetstream": "enabled", "users": users}}}
    bench = start(options=lambda _number: other)
    bench.fill("orders", 1)
    if has_user:
        assert {name: [*one] for name, one in read_manifest(save(bench)).items()} == {
            "APP": ["orders"],
            "OTHER": [],
        }
    else:
        with pytest.raises(SnapshotFailed, match="Add the user guard-OTHER"):
            save(bench)


def test_an_old_server_saves_its_file_streams_and_names_its_memory_streams(start, capsys):
    bench = start("trixie")
    bench.fill("cache", 3, storage="memory")
    with pytest.raises(SnapshotFailed, match=r"memory stream \(APP/cache\)"):
        save(bench)
    assert "no snapshot can include stream APP/cache" in bench.view().warnings

    bench.fill("orders", 3)
    file = save(bench)
    bench.do(lambda js: js.delete_stream("orders"))
    bench.do(lambda js: js.add_stream(name="orders", storage="memory"))
    bench.do(lambda js: js.publish("orders", b"new", headers={"Nats-Msg-Id": "new"}))
    assert restore(bench, file, "--overwrite", "APP/orders") == 2  # it can't be saved first
    assert read_state(bench, "orders").messages == 1

    bench.do(lambda js: js.delete_stream("orders"))
    assert restore(bench, file) == 4
    assert "APP/cache was NOT restored" in read_output(capsys)
    assert read_state(bench, "orders").messages == 50


def test_an_empty_or_damaged_snapshot_is_refused(start, capsys):
    bench = start()
    bench.wait_whole()
    assert restore(bench, save(bench)) == 4
    assert "has no streams" in read_output(capsys)

    bench.fill("orders", 3)
    file = save(bench)
    whole = file.read_bytes()
    for content in (whole[:-30], whole[:100] + bytes([whole[100] ^ 1]) + whole[101:]):
        file.write_bytes(content)
        assert restore(bench, file, "--overwrite", "APP/orders") == 2
        assert "not a complete snapshot" in read_output(capsys)
    assert read_state(bench, "orders").messages == 50
