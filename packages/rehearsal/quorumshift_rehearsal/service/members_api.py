"""The calls of ``docs/raft-over-http.yaml`` in front of this task's etcd: what a team writes for a
Raft of its own, so that ``raft.dialect = "http"`` can be rehearsed with a real cluster."""

from __future__ import annotations

import json
from typing import Any

from aiohttp import web

from quorumshift.servers.etcd.launcher.client import Gateway, Invalid, Member, NoAnswer
from quorumshift_rehearsal.service.node import PEER_PORT

_STATUS_SECONDS = 0.4
_CHANGE_SECONDS = 0.9
_ALREADY = ("can only promote a learner member",)
_ELSEWHERE = ("not leader", "not supported for learner")
_NO = ("too many learner", "member not found", "bad leader transferee")


class MembersApi:
    """Serves the contract on ``port``."""

    def __init__(self, address: str, port: int, gateway: Gateway) -> None:
        self._address = address
        self._port = port
        self._gateway = gateway
        self._runner: web.AppRunner | None = None

    async def start(self) -> None:
        """Listen. Raises ``OSError`` when the port is taken."""
        app = web.Application()
        app.router.add_get("/raft/status", self._status)
        app.router.add_post("/raft/members", self._admit)
        app.router.add_post("/raft/members/{id}/promote", self._promote)
        app.router.add_delete("/raft/members/{id}", self._remove)
        app.router.add_post("/raft/leader", self._transfer)
        self._runner = web.AppRunner(app, access_log=None, handle_signals=False)
        await self._runner.setup()
        await web.TCPSite(self._runner, self._address, self._port).start()

    async def close(self) -> None:
        """Stop listening."""
        if self._runner is not None:
            await self._runner.cleanup()

    async def _status(self, _request: web.Request) -> web.Response:
        try:
            own = await self._gateway.status(self._address, _STATUS_SECONDS)
        except NoAnswer as error:
            return _said(503, str(error))
        try:
            members = (await self._gateway.members(self._address, _STATUS_SECONDS)).members
        except NoAnswer:  # etcd's learners do not return the list
            members = (Member(own.raft_id, "", self._address, learner=True),)
        confirmed = await self._confirmed() if own.leads else None
        return web.json_response(
            {
                "id": own.raft_id,
                "cluster": own.cluster,
                "term": own.term,
                "leader": own.leader,
                "lastIndex": own.index,
                "appliedIndex": own.applied,
                "members": [
                    {
                        "id": one.raft_id,
                        "address": one.address,
                        "role": "learner" if one.learner else "voter",
                    }
                    for one in (members if confirmed is None else confirmed)
                ],
                "membersCommitted": True,  # etcd reports what it has applied, and nothing else
                "confirmed": confirmed is not None,
            }
        )

    async def _confirmed(self) -> tuple[Member, ...] | None:
        """The members, once a quorum has confirmed that this node leads; ``None`` if none does."""
        try:
            told = await self._gateway.members(self._address, _STATUS_SECONDS, confirmed=True)
        except NoAnswer:
            return None
        return told.members

    async def _admit(self, request: web.Request) -> web.Response:
        address = (await request.json())["address"]
        members = await self._confirmed()
        if members is not None and address in {one.address for one in members}:
            return web.Response(status=204)
        peer = f"http://{address}:{PEER_PORT}"
        return await self._change("/v3/cluster/member/add", peerURLs=[peer], isLearner=True)

    async def _promote(self, request: web.Request) -> web.Response:
        return await self._change("/v3/cluster/member/promote", ID=request.match_info["id"])

    async def _remove(self, request: web.Request) -> web.Response:
        raft_id = request.match_info["id"]
        try:
            own = await self._gateway.status(self._address, _STATUS_SECONDS)
        except NoAnswer as error:
            return _said(503, str(error))
        if own.leader == raft_id:  # etcd would remove it
            return _said(409 if own.leads else 421, "the leader can't be removed")
        members = await self._confirmed()
        if members is not None and raft_id not in {one.raft_id for one in members}:
            return web.Response(status=204)
        return await self._change("/v3/cluster/member/remove", ID=raft_id)

    async def _transfer(self, request: web.Request) -> web.Response:
        whom = (await request.json())["id"]
        return await self._change("/v3/maintenance/transfer-leadership", targetID=whom)

    async def _change(self, path: str, **body: Any) -> web.Response:
        """Have our etcd do it, and say what came of it in the contract's words."""
        text = json.dumps(body).encode()
        try:
            await self._gateway.call(self._address, path, text, _CHANGE_SECONDS)
        except (NoAnswer, Invalid) as error:
            said = str(error)
            if any(each in said for each in _ALREADY):
                return web.Response(status=204)
            if any(each in said for each in _ELSEWHERE):
                return _said(421, said)
            return _said(409 if any(each in said for each in _NO) else 503, said)
        return web.Response(status=204)


def _said(status: int, error: str) -> web.Response:
    return web.json_response({"error": error}, status=status)
