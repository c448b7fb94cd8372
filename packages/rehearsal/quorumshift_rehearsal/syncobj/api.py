"""The calls of ``docs/raft-over-http.yaml`` but the promotion, and the data for the fronts."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from http import HTTPStatus

from aiohttp import web

from quorumshift_rehearsal.service.forward import PATIENCE_SECONDS
from quorumshift_rehearsal.service.front import Handler
from quorumshift_rehearsal.syncobj.member import NotNow, RaftMember

ANSWER_SECONDS = 0.8
"""The contract wants an answer within 0.9."""

Call = Callable[[RaftMember, web.Request], Awaitable[web.Response]]


def application(current: Callable[[], RaftMember | None]) -> web.Application:
    """``current``: the node's member, while it has one."""

    def served(call: Call, seconds: float = ANSWER_SECONDS) -> Handler:
        async def handle(request: web.Request) -> web.Response:
            member = current()
            if call is not _status and not (member and member.leads):
                return _no(HTTPStatus.MISDIRECTED_REQUEST, "this node does not lead")
            if member is None:
                return _no(HTTPStatus.SERVICE_UNAVAILABLE, "this node waits to be admitted")
            try:
                async with asyncio.timeout(seconds):
                    return await call(member, request)
            except (NotNow, TimeoutError) as error:
                return _no(HTTPStatus.SERVICE_UNAVAILABLE, str(error) or "it is not done yet")

        return handle

    app = web.Application()
    app.router.add_get("/raft/status", served(_status))
    app.router.add_post("/raft/members", served(_admit))
    app.router.add_delete("/raft/members/{id}", served(_remove))
    app.router.add_post("/raft/leader", served(_transfer))
    app.router.add_post("/data/put", served(_put, PATIENCE_SECONDS))
    app.router.add_post("/data/get", served(_get, PATIENCE_SECONDS))
    app.router.add_post("/data/page", served(_page, PATIENCE_SECONDS))
    return app


async def _status(member: RaftMember, _request: web.Request) -> web.Response:
    return web.json_response(member.status())


async def _admit(member: RaftMember, request: web.Request) -> web.Response:
    await member.change((await request.json())["address"], member=True)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _remove(member: RaftMember, request: web.Request) -> web.Response:
    if request.match_info["id"] == member.address:
        return _no(HTTPStatus.CONFLICT, "PySyncObj does not remove its leader")
    await member.change(request.match_info["id"], member=False)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _transfer(member: RaftMember, request: web.Request) -> web.Response:
    heir = (await request.json())["id"]
    if heir not in member.members:
        return _no(HTTPStatus.CONFLICT, "it is no voter")
    await member.transfer(heir)
    return web.Response(status=HTTPStatus.NO_CONTENT)


async def _put(member: RaftMember, request: web.Request) -> web.Response:
    asked = await request.json()
    return web.json_response(await member.write(asked["key"], asked["value"]))


async def _get(member: RaftMember, request: web.Request) -> web.Response:
    asked = await request.json()
    return web.json_response((await member.read()).get(asked["key"]))


async def _page(member: RaftMember, request: web.Request) -> web.Response:
    asked, values = await request.json(), await member.read()
    keys = sorted(key for key in values if key.startswith(asked["prefix"]) and key > asked["after"])
    return web.json_response([(key, values[key]) for key in keys[: int(asked["limit"])]])


def _no(status: HTTPStatus, why: str) -> web.Response:
    return web.json_response({"error": why}, status=status)
