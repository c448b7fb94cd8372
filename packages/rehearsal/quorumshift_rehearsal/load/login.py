"""Logs the load generator in to etcd's JSON API, as an application would."""

import aiohttp

from quorumshift_rehearsal.credentials import Credentials

_SIGN_IN = "/v3/auth/authenticate"
_STALE_LOGIN = (b"user name is empty", b"invalid auth token", b"is old")
_REFUSALS = (400, 401, 500)
"""The statuses with which etcd's releases refuse a token."""


class EtcdLogin:
    """An aiohttp middleware that adds a token to each request, and logs in when etcd refuses it. A
    refused request has had no effect, so it's sent again."""

    def __init__(self, credentials: Credentials) -> None:
        self._login = {"name": credentials.username, "password": credentials.password}
        self._headers: dict[str, str] = {}

    async def __call__(
        self, request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
    ) -> aiohttp.ClientResponse:
        request.headers.update(self._headers)
        response = await send(request)
        body = await response.read() if response.status in _REFUSALS else b""
        if not any(error in body for error in _STALE_LOGIN):
            return response
        url = request.url.with_path(_SIGN_IN)
        login = await request.session.post(url, json=self._login, middlewares=())
        await login.read()
        if not login.ok:
            return login
        self._headers = {"Authorization": (await login.json())["token"]}
        request.headers.update(self._headers)
        return await send(request)
