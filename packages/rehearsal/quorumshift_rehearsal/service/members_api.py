"""Implements the API in ``docs/raft-over-http.yaml`` on top of this task's etcd.

A team would write this for its own Raft server. It lets ``raft.dialect = "http"`` be rehearsed with
a real cluster. A change returns 204 if it's done or was already done, 421 if it must go to the
leader, 409 if it's rejected, and 503 if a retry may succeed.
"""

import base64
import json
from typing import Any

from aiohttp import ClientError, ClientSession, web

from quorumshift.servers.etcd.launcher.client import Gateway, Invalid, Member, NoAnswer
from quorumshift_rehearsal.service.node import CLIENT_PORT, PEER_PORT

_STATUS_SECONDS = 0.4
_CHANGE_SECONDS = 0.9
_ALREADY_DONE_ERRORS = ("can only promote a learner member",)
_WRONG_NODE_ERRORS = ("not leader", "not supported for learner")
_REJECTION_ERRORS = ("too many learner", "member not found", "bad leader transferee")


class MembersApi:
    """Serves the membership API on ``port``."""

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
        app.router.add_get("/raft/snapshot", self._snapshot)
        self._runner = web.AppRunner(app, access_log=None, handle_signals=False)
        await self._runner.setup()
        await web.TCPSite(self._runner, self._address, self._port).start()

    async def close(self) -> None:
        """Stop listening."""
        if self._runner is not None:
            await self._runner.cleanup()

    async def _status(self, _request: web.Request) -> web.Response:
        """Report this node's Raft status and member list. A leader has a quorum confirm the
        list."""
        try:
            status = await self._gateway.status(self._address, _STATUS_SECONDS)
        except NoAnswer as error:
            return _error_response(503, str(error))
        try:
            members = (await self._gateway.members(self._address, _STATUS_SECONDS)).members
        except NoAnswer:  # etcd's learners do not return the list
            members = (Member(status.raft_id, "", self._address, learner=True),)
        confirmed = await self._fetch_confirmed_members() if status.leads else None
        return web.json_response(
            {
                "id": status.raft_id,
                "cluster": status.cluster,
                "term": status.term,
                "leader": status.leader,
                "lastIndex": status.index,
                "appliedIndex": status.applied,
                "members": [
                    {
                        "id": member.raft_id,
                        "address": member.address,
                        "role": "learner" if member.learner else "voter",
                    }
                    for member in (members if confirmed is None else confirmed)
                ],
                "membersCommitted": True,  # etcd reports what it has applied, and nothing else
                "confirmed": confirmed is not None,
            }
        )

    async def _fetch_confirmed_members(self) -> tuple[Member, ...] | None:
        """Return the member list as confirmed by a quorum, or ``None`` if that fails."""
        try:
            response = await self._gateway.members(self._address, _STATUS_SECONDS, confirmed=True)
        except NoAnswer:
            return None
        return response.members

    async def _admit(self, request: web.Request) -> web.Response:
        """Add the requested address as a learner, unless it's already a member."""
        address = (await request.json())["address"]
        members = await self._fetch_confirmed_members()
        if members is not None and address in {member.address for member in members}:
            return web.Response(status=204)
        peer = f"http://{address}:{PEER_PORT}"
        return await self._apply_change("/v3/cluster/member/add", peerURLs=[peer], isLearner=True)

    async def _promote(self, request: web.Request) -> web.Response:
        return await self._apply_change("/v3/cluster/member/promote", ID=request.match_info["id"])

    async def _remove(self, request: web.Request) -> web.Response:
        """Remove the requested member, unless it's the leader or has already been removed."""
        raft_id = request.match_info["id"]
        try:
            status = await self._gateway.status(self._address, _STATUS_SECONDS)
        except NoAnswer as error:
            return _error_response(503, str(error))
        if status.leader == raft_id:  # etcd would remove it
            return _error_response(409 if status.leads else 421, "the leader can't be removed")
        members = await self._fetch_confirmed_members()
        if members is not None and raft_id not in {member.raft_id for member in members}:
            return web.Response(status=204)
        return await self._apply_change("/v3/cluster/member/remove", ID=raft_id)

    async def _transfer(self, request: web.Request) -> web.Response:
        target_id = (await request.json())["id"]
        return await self._apply_change("/v3/maintenance/transfer-leadership", targetID=target_id)

    async def _snapshot(self, _request: web.Request) -> web.Response:
        """Return etcd's snapshot, which ends with its SHA-256 hash, as the API requires."""
        url = f"http://{self._address}:{CLIENT_PORT}/v3/maintenance/snapshot"
        try:
            status = await self._gateway.status(self._address, _STATUS_SECONDS)
            async with ClientSession() as session, session.post(url, json={}) as response:
                messages = [json.loads(line) for line in (await response.read()).splitlines()]
            pieces = [base64.b64decode(message["result"]["blob"]) for message in messages]
        except (NoAnswer, ClientError, KeyError) as error:
            return _error_response(503, str(error))
        return web.Response(
            body=b"".join(pieces), headers={"Raft-Applied-Index": str(status.applied)}
        )

    async def _apply_change(self, path: str, **body: Any) -> web.Response:
        """Send a change to the local etcd, and translate the result into the API's status code."""
        payload = json.dumps(body).encode()
        try:
            await self._gateway.call(self._address, path, payload, _CHANGE_SECONDS)
        except (NoAnswer, Invalid) as error:
            message = str(error)
            if any(phrase in message for phrase in _ALREADY_DONE_ERRORS):
                return web.Response(status=204)
            if any(phrase in message for phrase in _WRONG_NODE_ERRORS):
                return _error_response(421, message)
            return _error_response(
                409 if any(phrase in message for phrase in _REJECTION_ERRORS) else 503, message
            )
        return web.Response(status=204)


def _error_response(status: int, error: str) -> web.Response:
    return web.json_response({"error": error}, status=status)
