"""Tests the simulated load balancer's proxy process against real HTTP targets.

``rig.backend`` starts a target that responds with its name. ``rig.group`` and ``rig.weights``
configure target groups and the listener, and ``rig.apply`` sends that configuration to the proxy.
``rig.health`` lists a target's health states so far.

``rig.heard(kind)`` lists the proxy's reports, and a target's ``seen`` lists its requests. A group
without addresses deregisters its targets, which drain for ``delay`` seconds. ``HealthCheck`` takes
the path, port, interval, timeout, healthy and unhealthy thresholds, and success codes.
"""

import asyncio
import contextlib
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest import mock

import aiohttp
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from awsstage.elb.balancer import groups, routing, state
from awsstage.elb.balancer.framing import BadFraming, Chunked
from awsstage.elb.balancer.heads import BadHead, read_request, read_response
from awsstage.testing.balancer_rig import LISTENER, PORT, Rig, occupy_port

pytestmark = pytest.mark.extended

Scenario = Callable[[Rig], Awaitable[None]]


def run_scenario(folder: Path, scenario: Scenario, speed: float = 60) -> None:
    """Run a scenario against a new load balancer process, with a timeout of one minute."""

    async def run() -> None:
        async with asyncio.timeout(60), Rig(folder, speed) as rig:
            await scenario(rig)

    asyncio.run(run())


async def start_blue_and_green(rig: Rig, **group_settings: Any) -> tuple[str, str]:
    """Start a healthy target in each of two groups, send all traffic to blue, and return both
    targets' addresses."""
    blue = (await rig.backend(0, "blue")).address
    green = (await rig.backend(1, "green")).address
    rig.group("blue", blue, **group_settings)
    rig.group("green", green, **group_settings)
    rig.weights(blue=100, green=0)
    await rig.apply()
    await rig.healthy(blue, green)
    return blue, green


async def count_responses(session: aiohttp.ClientSession, url: str, times: int) -> Counter[str]:
    """Send ``times`` GET requests, and count the responses by body, which is the target's name."""
    bodies: Counter[str] = Counter()
    for _ in range(times):
        async with session.get(url) as response:
            assert response.status == 200
            bodies[await response.text()] += 1
    return bodies


async def send_raw_bytes(rig: Rig, *pieces: bytes, until: bytes = b"") -> bytes:
    """Write ``pieces`` to the production listener and read to the end, or to ``until``."""
    reader, writer = await asyncio.open_connection(rig.world.block.balancer, PORT)
    response = b""
    for piece in pieces:
        writer.write(piece)
        await asyncio.sleep(0.01)
    while (chunk := await reader.read(65536)) and not (until and until in response + chunk):
        response += chunk
    writer.close()
    return response + chunk


def test_requests_are_split_by_the_current_target_group_weights(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        await start_blue_and_green(rig)
        async with aiohttp.ClientSession() as session:
            assert await count_responses(session, rig.url, 50) == {"blue": 50}
            rig.weights(blue=0, green=100)
            await rig.apply()
            assert await count_responses(session, rig.url, 50) == {"green": 50}
            rig.weights(blue=70, green=30)
            await rig.apply()
            answers = await count_responses(session, rig.url, 800)
        assert answers.total() == 800
        assert abs(answers["green"] - 240) < 78  # six standard deviations

    run_scenario(tmp_path, scenario)


def test_healthy_targets_receive_requests_round_robin(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        addresses = [(await rig.backend(at, f"t{at}")).address for at in range(3)]
        rig.group("blue", *addresses)
        rig.weights(blue=1)
        await rig.apply()
        await rig.healthy(*addresses)
        async with aiohttp.ClientSession() as session:
            assert await count_responses(session, rig.url, 30) == {"t0": 10, "t1": 10, "t2": 10}

    run_scenario(tmp_path, scenario)


def test_changing_weights_under_load_drops_no_request_or_connection(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        await start_blue_and_green(rig)
        opened: list[object] = []
        trace = aiohttp.TraceConfig()

        async def note(*_: object) -> None:
            opened.append(None)

        trace.on_connection_create_end.append(note)
        over = asyncio.Event()
        answers: Counter[str] = Counter()

        async def client(session: aiohttp.ClientSession) -> None:
            while not over.is_set():
                async with session.put(rig.url, data=b"") as answer:
                    assert answer.status == 200
                    answers[await answer.text()] += 1

        connector = aiohttp.TCPConnector(limit=6)
        async with (
            aiohttp.ClientSession(connector=connector, trace_configs=[trace]) as session,
            asyncio.TaskGroup() as group,
        ):
            for _ in range(6):
                group.create_task(client(session))
            for turn in range(200):
                rig.weights(blue=100 - turn % 101, green=turn % 101)
                await rig.apply()
            over.set()
        assert len(opened) == 6
        assert answers["blue"] > 50
        assert answers["green"] > 50

    run_scenario(tmp_path, scenario)


def test_stopping_a_drained_target_fails_no_request(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        blue, green = await start_blue_and_green(rig)
        over = asyncio.Event()
        served = asyncio.Semaphore(0)

        async def client(session: aiohttp.ClientSession) -> None:
            while not over.is_set():
                async with session.post(rig.url, data=b"x") as answer:
                    assert answer.status == 200
                    served.release()

        async def fifty_more() -> None:
            for _ in range(50):
                await served.acquire()

        async with aiohttp.ClientSession() as session, asyncio.TaskGroup() as group:
            for _ in range(6):
                group.create_task(client(session))
            await fifty_more()
            rig.weights(blue=0, green=100)
            rig.group("blue", delay=12.0)
            await rig.apply()
            await rig.until(lambda: rig.health(blue)[-1] == "unused")
            await rig.backends[0].stop()
            while not served.locked():
                await served.acquire()
            await fifty_more()
            over.set()
        assert rig.health(blue) == ["initial", "healthy", "draining", "unused"]
        assert rig.health(green)[-1] == "healthy"

    run_scenario(tmp_path, scenario)


def test_sticky_cookies_keep_a_client_on_a_target_until_it_leaves_the_rotation(
    tmp_path: Path,
) -> None:
    async def scenario(rig: Rig) -> None:
        addresses = [(await rig.backend(at, f"t{at}")).address for at in range(3)]
        rig.group("blue", *addresses[:2], sticky=86_400.0)
        rig.group("green", addresses[2], sticky=86_400.0)
        rig.weights(blue=50, green=50, sticky=3600.0)
        await rig.apply()
        await rig.healthy(*addresses)
        for _ in range(6):
            jar = aiohttp.CookieJar(unsafe=True)  # cookies of IP addresses
            async with aiohttp.ClientSession(cookie_jar=jar) as session:
                held = await count_responses(session, rig.url, 12)
                assert len(held) == 1
                assert {cookie.key for cookie in jar} == {"AWSALB", "AWSALBTG"}
        rig.weights(blue=0, green=100, sticky=3600.0)
        await rig.apply()
        jar = aiohttp.CookieJar(unsafe=True)
        async with aiohttp.ClientSession(cookie_jar=jar) as session:
            assert await count_responses(session, rig.url, 3) == {"t2": 3}
            rig.weights(blue=100, green=0, sticky=3600.0)
            await rig.apply()
            [(first, _)] = (
                await count_responses(session, rig.url, 4)
            ).items()  # always the same blue target
            gone = addresses[int(first[1])]
            other = addresses[1 - int(first[1])]
            rig.group("blue", other, sticky=86_400.0)
            await rig.apply()
            assert list(await count_responses(session, rig.url, 4)) == [
                f"t{addresses.index(other)}"
            ]
            assert rig.health(gone)[-1] == "draining"

    run_scenario(tmp_path, scenario)


def test_expired_malformed_and_differently_named_cookies_are_ignored() -> None:
    lasting = routing.make_cookie(b"AWSALB", "a|b", 60).partition(b";")[0]
    assert routing.read_cookie(b"x=1; " + lasting, b"AWSALB") == "a|b"
    assert routing.read_cookie(lasting, b"AWSALBTG") is None
    stale = routing.make_cookie(b"AWSALB", "a|b", -1).partition(b";")[0]
    assert routing.read_cookie(stale, b"AWSALB") is None
    assert routing.read_cookie(b"AWSALB=%%%; AWSALB2=1", b"AWSALB") is None


def test_a_websocket_stays_open_after_a_weight_change_and_while_its_target_drains(
    tmp_path: Path,
) -> None:
    async def scenario(rig: Rig) -> None:
        blue, _ = await start_blue_and_green(rig, delay=3600.0)
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(rig.url + "/ws") as link,
        ):
            assert await link.receive_str() == "blue"
            rig.weights(blue=0, green=100)
            rig.group("blue", delay=3600.0)
            await rig.apply()
            assert rig.health(blue)[-1] == "draining"
            await link.send_str("still here")
            assert await link.receive_str() == "still here"
            assert await count_responses(session, rig.url, 10) == {"green": 10}

    run_scenario(tmp_path, scenario)


def test_the_deregistration_delay_closes_websockets_but_lets_requests_finish(
    tmp_path: Path,
) -> None:
    """The delay runs in simulated time for WebSockets, but in real time for requests in flight."""

    async def scenario(rig: Rig) -> None:
        blue, _ = await start_blue_and_green(rig, delay=60.0)
        rig.backends[0].held_until = closed = asyncio.Event()
        async with (
            aiohttp.ClientSession() as session,
            session.ws_connect(rig.url + "/ws") as link,
        ):
            assert await link.receive_str() == "blue"
            slow = asyncio.create_task(count_responses(session, rig.url, 1))
            while not rig.backends[0].seen:
                await asyncio.sleep(0.01)
            rig.weights(blue=0, green=100)
            rig.group("blue", delay=60.0)
            began = time.monotonic()
            await rig.apply()
            assert (await link.receive()).type is aiohttp.WSMsgType.CLOSED
            assert time.monotonic() - began >= rig.world.real(60)
            assert rig.health(blue)[-1] == "draining"
            assert not slow.done()
            closed.set()
            assert await slow == {"blue": 1}
        await rig.until(lambda: rig.health(blue)[-1] == "unused")
        assert rig.process.poll() is None

    run_scenario(tmp_path, scenario)


def test_health_checks_report_failing_and_recovered_targets_with_reasons(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        check = state.HealthCheck("/health", 0, 30.0, 5.0, 2, 3, "200-204,301")
        target, other = await rig.backend(0, "ill"), await rig.backend(1, "dead")
        rig.group("blue", target.address, other.address, health=check)
        rig.weights(blue=1)
        await rig.apply()
        await rig.healthy(target.address, other.address)
        await other.stop()
        target.status = 500
        for one in (target, other):
            await rig.until(lambda: rig.health(one.address)[-1] == "unhealthy")  # noqa: B023 # awaited at once
        target.status = 204
        await rig.healthy(target.address)
        reasons = {
            (one["id"], one["state"]): (one["reason"], one["description"])
            for one in rig.heard("health")
        }
        assert reasons[target.address, "initial"][0] == "Elb.InitialHealthChecking"
        assert reasons[target.address, "healthy"] == ("", "")
        assert reasons[target.address, "unhealthy"] == (
            "Target.ResponseCodeMismatch",
            "Health checks failed with these codes: [500]",
        )
        assert reasons[other.address, "unhealthy"] == (
            "Target.FailedHealthChecks",
            "Health checks failed",
        )

    run_scenario(tmp_path, scenario, speed=240)


@pytest.mark.parametrize(("verdict", "pause"), [(groups.TIMED_OUT, 300), (groups.REFUSED, 5)])
def test_only_a_target_that_times_out_is_checked_at_the_real_interval(monkeypatch, verdict, pause):
    """The 300-second interval is normally shortened to 5 seconds, at 60 times real speed."""
    target = mock.Mock(health=groups.HEALTHY, failures=0)
    target.group.spec.health = state.HealthCheck("/health", 0, 300.0, 5.0, 2, 3, "200")
    target.group.speed = 60
    monkeypatch.setattr(groups, "check_health", mock.AsyncMock(return_value=verdict))
    monkeypatch.setattr(asyncio, "sleep", sleep := mock.AsyncMock(side_effect=InterruptedError))
    with pytest.raises(InterruptedError):
        asyncio.run(groups.run_health_checks(target))
    assert sleep.call_args.args[0] == pytest.approx(pause, abs=5)


def test_a_target_that_is_still_starting_is_not_unhealthy(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        address = rig.world.block.task(0)
        rig.group("blue", address)
        rig.weights(blue=1)
        await rig.apply()
        # The default 30-second interval takes 0.125 s at this speed.
        await asyncio.sleep(0.8)  # six checks
        assert rig.health(address) == ["initial"]
        await rig.backend(0, "late")
        await rig.healthy(address)
        assert rig.health(address) == ["initial", "healthy"]

    run_scenario(tmp_path, scenario, speed=240)


def test_a_group_that_no_listener_uses_is_not_checked(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        _, green = await start_blue_and_green(rig)
        rig.group("green", green, used=False)
        await rig.apply()
        assert rig.health(green) == ["initial", "healthy", "unused"]
        rig.group("green", green)
        await rig.apply()
        await rig.healthy(green)
        assert rig.health(green)[2:] == ["unused", "initial", "healthy"]

    run_scenario(tmp_path, scenario)


def test_an_empty_group_returns_503_and_an_all_unhealthy_group_fails_open(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        rig.group("blue")
        rig.weights(blue=1)
        await rig.apply()
        async with aiohttp.ClientSession() as session:
            async with session.get(rig.url) as answer:
                assert answer.status == 503
                assert answer.headers["Server"] == "awselb/2.0"
            ill = [await rig.backend(at, f"ill{at}", status=500) for at in range(2)]
            rig.group("blue", *(one.address for one in ill))
            await rig.apply()
            for one in ill:
                await rig.until(lambda: rig.health(one.address)[-1] == "unhealthy")  # noqa: B023 # awaited at once
            assert await count_responses(session, rig.url, 4) == {"ill0": 2, "ill1": 2}

    run_scenario(tmp_path, scenario, speed=240)


def test_a_refused_connection_tries_another_target_and_a_dropped_one_returns_502(
    tmp_path: Path,
) -> None:
    async def scenario(rig: Rig) -> None:
        targets = [await rig.backend(at, f"t{at}") for at in range(2)]
        addresses = [target.address for target in targets]
        check = state.HealthCheck("/health", 0, 3600.0, 5.0, 2, 10, "200")
        rig.group("blue", *addresses, health=check)
        rig.weights(blue=1)
        await rig.apply()
        await rig.healthy(*addresses)
        await targets[0].stop()
        async with aiohttp.ClientSession() as session:
            assert await count_responses(session, rig.url, 6) == {"t1": 6}
            # The target aborts the connection for this path.
            async with session.get(rig.url + "/cut") as answer:
                assert answer.status == 502
            assert [one["path"] for one in targets[1].seen].count("/cut") == 1  # never sent twice
            await targets[1].stop()
            async with session.get(rig.url) as answer:
                assert answer.status == 502
        await rig.until(lambda: count_balancer_responses(rig, "502") == 2)
        # "refused" counts the failed attempts to connect to a stopped target.
        assert sum_group_metric(rig, "refused") >= 4

    run_scenario(tmp_path, scenario, speed=240)


def test_the_idle_timeout_returns_504_for_a_slow_target_and_closes_idle_clients(
    tmp_path: Path,
) -> None:
    async def scenario(rig: Rig) -> None:
        rig.idle_timeout = 0.5
        await start_blue_and_green(rig)
        rig.backends[0].delay = 30
        async with aiohttp.ClientSession() as session:
            waiting = asyncio.open_connection(rig.world.block.balancer, PORT)
            reader, writer = await waiting
            async with session.get(rig.url) as answer:
                assert answer.status == 504
            assert await reader.read() == b""  # the idle connection was closed
            writer.close()

    run_scenario(tmp_path, scenario)


def test_bodies_stream_both_ways(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        await start_blue_and_green(rig)
        body = bytes(range(256)) * 20_000
        async with aiohttp.ClientSession() as session:
            async with session.put(rig.url, data=body) as answer:
                assert await answer.read() == body

            async def pieces() -> Any:
                for at in range(0, len(body), 100_000):
                    yield body[at : at + 100_000]

            async with session.put(rig.url, data=pieces()) as answer:  # chunked
                assert await answer.read() == body
            async with session.get(rig.url + "/stream") as answer:
                assert answer.headers["Transfer-Encoding"] == "chunked"
                assert len(await answer.read()) == 1_000_000  # the size that /stream sends
            async with session.head(rig.url) as answer:
                assert (answer.status, await answer.read()) == (200, b"")
            assert await count_responses(session, rig.url, 3) == {"blue": 3}
        headers = rig.backends[0].seen[0]
        assert headers["X-Forwarded-For"] == "127.0.0.1"
        assert (headers["X-Forwarded-Port"], headers["X-Forwarded-Proto"]) == ("8080", "http")

    run_scenario(tmp_path, scenario)


def test_unusual_but_valid_http_is_served_and_malformed_http_is_rejected(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        await start_blue_and_green(rig)
        get = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n"
        last = b"GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
        assert (await send_raw_bytes(rig, get + get + last)).count(
            b"\r\n\r\nblue"
        ) == 3  # pipelined
        assert b"\r\n\r\nblue" in await send_raw_bytes(
            rig, *(last[at : at + 7] for at in range(0, 60, 7))
        )
        assert (await send_raw_bytes(rig, b"GET / HTTP/1.0\r\n\r\n")).endswith(b"\r\n\r\nblue")
        wants = b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n"
        assert (await send_raw_bytes(rig, wants, until=b"Continue\r\n\r\n")).startswith(
            b"HTTP/1.1 100"
        )
        both = (
            b"PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n"
        )
        assert (await send_raw_bytes(rig, both)).startswith(b"HTTP/1.1 400")
        assert (await send_raw_bytes(rig, b"GET / HTTP/3\r\n\r\n")).startswith(b"HTTP/1.1 505")
        broken = b"PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nxx\r\n"
        assert (await send_raw_bytes(rig, broken)).startswith(b"HTTP/1.1 400")
        async with aiohttp.ClientSession() as session:
            assert await count_responses(session, rig.url, 2) == {"blue": 2}

    run_scenario(tmp_path, scenario)


def test_listener_rules_match_path_method_and_header_and_can_return_a_fixed_response(
    tmp_path: Path,
) -> None:
    async def scenario(rig: Rig) -> None:
        await start_blue_and_green(rig)
        default = rig.rules
        green = state.Action((state.Share("green", 1),), 0, 0, "", "")
        fixed = state.Action((), 0, 418, "tea", "text/plain")
        path = state.Condition("path-pattern", "", ("/new/*", "/n?w"))
        method = state.Condition("http-request-method", "", ("DELETE",))
        header = state.Condition("http-header", "X-Colour", ("GR*",))
        rules = [((path,), green), ((method,), fixed), ((header,), green)]
        rig.rules = tuple(state.Rule(conditions, action) for conditions, action in rules) + default
        await rig.apply()
        async with aiohttp.ClientSession() as session:
            assert await count_responses(session, rig.url + "/new/thing?a=1", 2) == {"green": 2}
            assert await count_responses(session, rig.url + "/naw", 2) == {"green": 2}
            assert await count_responses(session, rig.url + "/New/thing", 2) == {"blue": 2}
            async with session.delete(rig.url) as answer:
                assert (answer.status, await answer.text()) == (418, "tea")
            async with session.get(rig.url, headers={"x-colour": "green"}) as answer:
                assert await answer.text() == "green"

    run_scenario(tmp_path, scenario)


def sum_group_metric(rig: Rig, key: str, group: str = "blue") -> Any:
    return sum(report["groups"].get(group, {}).get(key, 0) for report in rig.heard("metrics"))


def count_timed_requests(rig: Rig) -> Any:
    groups = (report["groups"].get("blue") for report in rig.heard("metrics"))
    return sum(group["time"]["count"] for group in groups if group)


def count_balancer_responses(rig: Rig, status: str) -> Any:
    """Count the responses with ``status`` that the load balancer generated itself."""
    status_counts = [report["balancers"]["app/lb/1"]["own"] for report in rig.heard("metrics")]
    return sum(counts.get(status, 0) for counts in status_counts)


def test_metrics_count_every_request_once(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        await start_blue_and_green(rig)
        rig.backends[0].delay = 0.02
        began = time.monotonic()
        async with aiohttp.ClientSession() as session:
            await count_responses(session, rig.url, 40)
        await rig.until(
            lambda: count_timed_requests(rig) == 40
        )  # the last one may be answered a period later
        took = time.monotonic() - began
        buckets = [one["bucket"] for one in rig.heard("metrics")]
        assert buckets == sorted(set(buckets))
        every = [one["groups"] for one in rig.heard("metrics")]
        groups = [one["blue"] for one in every if "blue" in one]
        times = [one["time"] for one in groups]
        assert sum_group_metric(rig, "requests") == 40
        # 40 requests took at least 0.02 s each.
        assert 0.8 < sum(one["sum"] for one in times) < took  # the requests were sequential
        assert min(one["minimum"] for one in times if one["count"]) >= 0.02
        assert sum(one["codes"].get("2", 0) for one in groups) == 40  # 2xx responses
        assert groups[-1]["healthy"]["maximum"] == 1
        assert groups[-1]["unhealthy"]["maximum"] == 0
        assert sum_group_metric(rig, "requests", "green") == 0

    run_scenario(tmp_path, scenario, speed=300)


def test_a_listener_reports_a_port_in_use_and_binds_it_once_it_is_free(tmp_path: Path) -> None:
    async def scenario(rig: Rig) -> None:
        blue = await rig.backend(0, "blue")
        rig.group("blue", blue.address)
        rig.weights(blue=1)
        with contextlib.closing(occupy_port(rig.world.block.balancer, PORT)):
            await rig.apply()
            applied = rig.applied()
            assert applied is not None
            assert applied["refused"] == [
                {"listener": LISTENER, "port": PORT, "error": "Address already in use"}
            ]
        await rig.apply()
        await rig.healthy(blue.address)
        async with aiohttp.ClientSession() as session:
            await count_responses(session, rig.url, 1)
            await rig.apply(listeners=False)
            with pytest.raises(aiohttp.ClientConnectionError):
                await count_responses(session, rig.url, 1)

    run_scenario(tmp_path, scenario)


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.lists(st.binary(min_size=1, max_size=20), max_size=5), st.data())
def test_the_end_of_a_chunked_body_is_found_however_the_stream_is_split(
    chunks: list[bytes], data: st.DataObject
) -> None:
    body = b"".join(b"%x;e=1\r\n%b\r\n" % (len(one), one) for one in chunks)
    body += b"0\r\nTrailer: x\r\n\r\n"
    stream = body + b"GET / next"
    framing, consumed = Chunked(), 0
    while not framing.done:
        piece = stream[consumed : consumed + data.draw(st.integers(1, len(stream)))]
        end = framing.feed(piece, 0)
        consumed += end
        assert framing.done or end == len(piece)
    assert consumed == len(body)


def test_malformed_http_that_could_allow_request_smuggling_is_refused() -> None:
    for head, status in (
        (b"GET / HTTP/1.1", 400),  # no Host header
        (b"GET  / HTTP/1.1\r\nHost: a", 400),
        (b"GET / HTTP/1.1\r\nHost: a\r\nHost: b", 400),
        (b"GET / HTTP/1.1\r\nHost: a\r\n folded", 400),
        (b"GET / HTTP/1.1\r\nHost: a\r\nContent-Length : 1", 400),
        (b"GET / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2", 400),
        (b"GET / HTTP/1.1\r\nHost: a\r\nContent-Length: +1", 400),
        (b"GET / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip, chunked", 501),
    ):
        with pytest.raises(BadHead) as refused:
            read_request(head)
        assert refused.value.status == status
    with pytest.raises(BadHead):
        read_response(b"SMTP ready", b"GET")
    with pytest.raises(BadFraming):
        Chunked().feed(b"1\r\nab\r\n", 0)  # two bytes in a one-byte chunk


def test_hop_by_hop_headers_are_not_forwarded() -> None:
    request = read_request(
        b"GET / HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, X-Mine\r\nX-Mine: 1\r\n"
        b"X-Other: 2\r\nKeep-Alive: 5\r\nX-Forwarded-For: 1.2.3.4\r\nX-Forwarded-Port: 1"
    )
    head = request.to_target(b"9.9.9.9", b"8080")
    assert head == (
        b"GET / HTTP/1.1\r\nHost: a\r\nX-Other: 2\r\nX-Forwarded-For: 1.2.3.4, 9.9.9.9\r\n"
        b"X-Forwarded-Proto: http\r\nX-Forwarded-Port: 8080\r\n\r\n"
    )
    answer = read_response(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0", b"GET")
    assert not answer.reusable
    # The client uses keep-alive and HTTP/1.1, and gets no cookies.
    assert answer.to_client(True, True, []) == b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"
    endless = read_response(b"HTTP/1.1 200 OK", b"GET")
    assert endless.ends_on_close
    assert not read_response(b"HTTP/1.1 304 Not Modified", b"GET").ends_on_close
