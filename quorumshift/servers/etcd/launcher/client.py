"""A client of etcd's JSON gateway.

The gateway leaves proto3 defaults out of its JSON, writes 64-bit numbers as strings, and bytes in
base64.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

from quorumshift.launcher import wire
from quorumshift.launcher.channel import ClientQueue
from quorumshift.launcher.task import CA
from quorumshift.servers.etcd.tokens import sign_root_token

USER = "QUORUMSHIFT_ETCD_USER"
"""The variable with ``name:password``. From 3.5.28 on, an etcd with users gives its status and its
members only to one of them."""
_BODY_BYTES = 16 << 20
SIGN_IN = "/v3/auth/authenticate"
_LOGIN_BACKOFF_SECONDS = 5.0
"""etcd hashes a password for every attempt, so a wrong one in each poll would overload it."""
_INVALID_ARGUMENT = 3  # gRPC's code: no other member would take the request either
_NEEDS_USER = ("user name is empty", "invalid auth token", "auth store is old", "authentication")


class NoAnswer(Exception):
    """A member did not answer, or did not do what it was asked."""


class Refused(NoAnswer):
    """Nobody listens there, or the connection broke."""


class Untrusted(Refused):
    """We don't trust the member's certificate, or it doesn't trust ours."""


class Silent(NoAnswer):
    """A request timed out; whether it took effect is unknown."""


class Declined(NoAnswer):
    """The member refused the request: no leader, a dropped proposal, or it is a learner."""


class Unauthenticated(Declined):
    """The member wants a user, or does not accept ours."""


class Invalid(Exception):
    """The request itself is wrong; asking again will not help."""


@dataclass(frozen=True, slots=True)
class Member:
    """An entry of the member list; ``name`` is empty until the member has started."""

    raft_id: str
    name: str
    address: str
    learner: bool


@dataclass(frozen=True, slots=True)
class Members:
    """A member list, as the member ``told_by`` knew it in ``term``."""

    told_by: str
    term: int
    members: tuple[Member, ...]


@dataclass(frozen=True, slots=True)
class Status:
    """A member's own status; ``leader`` is ``None`` when it knows none."""

    raft_id: str
    cluster: str
    term: int
    leader: str | None
    index: int
    applied: int
    learner: bool

    @property
    def leads(self) -> bool:
        """Whether the member claims to be the leader."""
        return self.leader == self.raft_id


class Gateway:
    """A client of any member. It keeps its connections open. ``user``: see :data:`USER`. With a
    ``token_key``, it signs its own tokens as root instead of logging in."""

    def __init__(
        self,
        port: int,
        tls: ssl.SSLContext | None = None,
        user: str = "",
        token_key: str = "",
        queue: ClientQueue | None = None,
    ) -> None:
        self.connections = wire.Connections(port, tls, queue)
        self._user = user
        self._lent_user = ""
        self._token_key = token_key
        self._token = ""
        self._accepted_tokens: dict[str, str] = {}
        """Each member's last one. During a restore, the newest token may be the other cluster's,
        and the previous cluster has no quorum to issue another."""
        self._rejections: dict[tuple[str, str], tuple[float, str]] = {}
        """When to try a member with a login again, and why it rejected that login."""

    def borrow_login(self, user: str) -> None:
        """Use this ``name:password`` if etcd rejects our own. A task reads its secrets only when it
        starts, so a new password or a restore can lock it out."""
        self._lent_user, self._token = user, ""

    @property
    def login_advice(self) -> str:
        """What to do if etcd rejects this client."""
        if self._token_key:
            return "Restore the token key that the members use in the service's secret"
        return f"Set {USER} to name:password"

    def close(self) -> None:
        """Close all connections."""
        self.connections.close()

    async def post(self, address: str, path: str, body: bytes, method: str = "POST") -> Any:
        """Send ``body`` to the member at ``address`` and return its JSON answer, however long it
        takes.

        Raises :class:`Refused` or :class:`Declined`, and :class:`Invalid` when no member would
        take this request.
        """
        request = address, path, body, method
        try:
            return await self._send_with(self._choose_token(), *request)
        except Unauthenticated:
            if not (self._user or self._lent_user):
                raise
        if earlier := self._accepted_tokens.get(address):
            with contextlib.suppress(Unauthenticated):
                return await self._send_with(earlier, *request)
        self._token = ""  # if users were switched off, the next request goes without it
        await self._sign_in(address)
        return await self._send_with(self._choose_token(), *request)

    async def _send_with(
        self, token: str, address: str, path: str, body: bytes, method: str
    ) -> Any:
        try:
            answer = await self.send(address, path, _build_headers(address, token), body, method)
        except Unauthenticated:
            if self._accepted_tokens.get(address) == token:
                del self._accepted_tokens[address]
            raise
        if not self._token_key:
            self._accepted_tokens[address] = token
        return answer

    async def _sign_in(self, address: str) -> None:
        try:
            await self._sign_in_as(self._user, address)
        except Unauthenticated:
            self._token = self._accepted_tokens[address] = ""
            if not self._lent_user:
                raise
            await self._sign_in_as(self._lent_user, address)

    async def _sign_in_as(self, user: str, address: str) -> None:
        now = asyncio.get_running_loop().time()
        retry_at, rejection = self._rejections.get((address, user), (now, ""))
        if now < retry_at:
            raise Unauthenticated(rejection)
        name, _, password = user.partition(":")
        asked = json.dumps({"name": name, "password": password}).encode()
        try:
            signed_in = await self.send(address, SIGN_IN, [(b"host", address.encode())], asked)
        except Unauthenticated as error:
            if "authentication failed" in str(error):
                self._rejections[address, user] = now + _LOGIN_BACKOFF_SECONDS, str(error)
            raise
        self._token = signed_in["token"]

    async def renew_token(self, address: str, seconds: float) -> None:
        """Replace our token, if we have one, with one from this member. Keep it without a reply.

        A member holds a request back until its log is as long as it was when the token was issued.
        A restored cluster's log starts anew, so that cluster neither accepts nor rejects the token.
        """
        if self._token or self._accepted_tokens.get(address):
            with contextlib.suppress(NoAnswer, TimeoutError), expect_etcd_response(address):
                async with asyncio.timeout(seconds):
                    await self._sign_in(address)

    def _choose_token(self) -> str:
        return sign_root_token(self._token_key) if self._token_key else self._token

    async def send(
        self, address: str, path: str, headers: wire.Headers, body: bytes, method: str = "POST"
    ) -> Any:
        """Like :meth:`post`, with exactly these headers."""
        try:
            async with self.connections.to(address) as server:
                status = (await server.ask(method, path, headers, body)).status
                answer = await server.body(_BODY_BYTES)
            if status == HTTPStatus.OK:
                return json.loads(answer)
        except (*wire.BROKEN, ValueError) as error:
            is_alert = isinstance(error, ssl.SSLError) and "ALERT" in str(error.reason)
            if is_alert or isinstance(error, wire.NotTrusted):
                raise Untrusted(f"{address} returned {error}" if is_alert else str(error)) from None
            raise Refused(f"{address} did not respond: {error}") from None
        error = _error(answer)
        reason = str(error.get("message") or error.get("error") or "no reason given")
        if any(words in reason for words in _NEEDS_USER):
            raise Unauthenticated(f"{address} returned {reason!r}")
        if error.get("code") == _INVALID_ARGUMENT:
            raise Invalid(reason)
        raise Declined(f"{address} returned {status}: {reason}")

    async def call(
        self, address: str, path: str, body: bytes, seconds: float, method: str = "POST"
    ) -> Any:
        """:meth:`post` that also raises :class:`Silent`, after ``seconds``."""
        async with _time_limit(address, path, seconds):
            return await self.post(address, path, body, method)

    async def call_with_token(
        self, address: str, path: str, body: bytes, seconds: float, token: str
    ) -> Any:
        """Like :meth:`call`, with this token instead of ours. An empty one is anonymous."""
        async with _time_limit(address, path, seconds):
            return await self.send(address, path, _build_headers(address, token), body)

    async def status(self, address: str, seconds: float) -> Status:
        """Ask one member about itself; it needs no quorum to answer."""
        with expect_etcd_response(address):
            parsed = await self.call(address, "/v3/maintenance/status", b"{}", seconds)
            leader = parsed.get("leader", "0")
            return Status(
                raft_id=parsed["header"]["member_id"],
                cluster=parsed["header"]["cluster_id"],
                term=int(parsed.get("raftTerm", 0)),
                leader=None if leader == "0" else leader,
                index=int(parsed.get("raftIndex", 0)),
                applied=int(parsed.get("raftAppliedIndex", 0)),
                learner=parsed.get("isLearner", False),
            )

    async def members(self, address: str, seconds: float, *, confirmed: bool = False) -> Members:
        """The member list as this member has it, or ``confirmed`` by a quorum."""
        body = b'{"linearizable":true}' if confirmed else b"{}"
        with expect_etcd_response(address):
            parsed = await self.call(address, "/v3/cluster/member/list", body, seconds)
            return Members(
                told_by=parsed["header"]["member_id"],
                term=int(parsed["header"].get("raft_term", 0)),
                members=tuple(_member(each) for each in parsed["members"]),
            )


def _build_headers(address: str, token: str) -> wire.Headers:
    given = {b"host": address, b"authorization": token}
    return [(name, value.encode()) for name, value in given.items() if value]


@contextlib.asynccontextmanager
async def _time_limit(address: str, path: str, seconds: float) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise Silent(f"{address} did not respond to {path} within {seconds:.2f} s") from None


@contextlib.contextmanager
def expect_etcd_response(address: str) -> Iterator[None]:
    """Treat a response that is not etcd's as none. Anything may listen at an address that was used
    before, and the launcher of a voter must not end because of it."""
    try:
        yield
    except (Invalid, LookupError, TypeError, ValueError, AttributeError) as error:
        raise Declined(f"{address} did not return a valid etcd response: {error!r}") from None


def _member(parsed: Any) -> Member:
    return Member(
        raft_id=parsed["ID"],
        name=parsed.get("name", ""),
        address=urlsplit(parsed["peerURLs"][0]).hostname or "",
        learner=parsed.get("isLearner", False),
    )


def _error(answer: bytes) -> dict[str, Any]:
    try:
        response = json.loads(answer)
    except ValueError:
        return {"error": answer[:200].decode(errors="replace")}
    return response if isinstance(response, dict) else {"error": str(response)[:200]}


# Tracks the cluster's leader and members for this task.
#
# JSON requests go to the leader. A follower would pass a write on, and lose it without an error if
# leadership moved at that moment; the leader reports at once that it dropped it. A learner serves
# neither writes nor linearizable reads. And a handover never removes the leader.
#
# Evidence ends the trust in a leader (a refusal, another term), and a timeout does not: on a busy
# machine every answer is late. A timeout makes the view ask the others too. If one of them leads in
# a higher term, that is evidence.


log = logging.getLogger(__name__)
CALM_SECONDS = 0.5
"""The poll interval while a leader serves."""
WATCHFUL_SECONDS = 0.2
"""The poll interval while this task awaits admission, or has long known no leader."""
HASTY_SECONDS = 0.03
"""The poll interval during an election."""
_ELECTION_SECONDS = 10.0
_SOON_SECONDS = 0.2
_ASK_SECONDS = 2.0
_LOST_SECONDS = 1.0


class Leader:
    """A leader in one term, and the requests that wait for its answer."""

    def __init__(self, raft_id: str, address: str, term: int) -> None:
        self.raft_id = raft_id
        self.address = address
        self.term = term
        self.superseded = asyncio.Event()
        self.poll: asyncio.Task[bool] | None = None
        self._limits: dict[asyncio.Timeout, float] = {}

    @contextlib.contextmanager
    def trying(self, limit: asyncio.Timeout, grace: float = 0.0) -> Iterator[None]:
        """Let ``limit`` expire ``grace`` seconds after another one leads: the answer may never
        come."""
        self._limits[limit] = grace
        try:
            yield
        finally:
            del self._limits[limit]

    def supersede(self) -> None:
        """Mark this leader as superseded by the leader of another term."""
        self.superseded.set()
        now = asyncio.get_running_loop().time()
        for limit, grace in self._limits.items():
            if not limit.expired():
                limit.reschedule(now + grace)


class View:
    """The cluster as this task knows it. ``members``: the newest list that a leader has confirmed.
    ``responder``: the voter that last answered a search; without a leader, users get its answer.
    ``watchful``: poll more often.

    ``peers``: gives the addresses of tasks. ``hasty``: instead of :data:`HASTY_SECONDS`.
    ``prepare``: gets a leader's address and status, and must succeed before that leader is used.
    """

    def __init__(
        self,
        gateway: Gateway,
        peers: Callable[[], Awaitable[frozenset[str]]],
        hasty: float = HASTY_SECONDS,
        prepare: Callable[[str, Status], Awaitable[None]] | None = None,
    ) -> None:
        self.members: tuple[Member, ...] = ()
        self.responder = ""
        self.watchful = False
        self.locked_out = False
        """Whether etcd refuses us as a user, so that no leader can be found."""
        self._hasty = hasty
        self._prepare = prepare
        self._untrusted: set[str] = set()
        self._leader: Leader | None = None
        self._gateway = gateway
        self._peers = peers
        self._wake = asyncio.Event()
        self._trusted = asyncio.Event()
        self._listed_anew = asyncio.Event()
        self._confirmed_at = float("-inf")
        self._asking: dict[str, asyncio.Task[None]] = {}
        self._promoted: set[str] = set()

    @property
    def leader(self) -> Leader | None:
        """The member that claims to lead, in the highest known term; ``None`` while unverified."""
        return self._leader if self._trusted.is_set() else None

    @property
    def has_seen_a_cluster(self) -> bool:
        """Whether a member answers now, or one has ever led."""
        return bool(self.responder or self._leader)

    async def find_leader(self, seconds: float | None) -> Leader | None:
        """Wait for a leader, and return it; ``None`` if that takes too long, or if it was
        distrusted again meanwhile."""
        if self.leader is None:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(seconds):
                    await self._trusted.wait()
        return self.leader

    def votes(self, address: str) -> bool:
        """Whether a voter is listed at this address."""
        return any(one.address == address and not one.learner for one in self.members)

    async def is_still_learner(self, address: str) -> bool:
        """Whether a listed voter reports being a learner, because it has yet to apply its own
        promotion. Until it has, it rejects calls, and from etcd 3.6 on that ends a watch."""
        if any(one.address == address and one.raft_id in self._promoted for one in self.members):
            return False
        try:
            status = await self._gateway.status(address, _ASK_SECONDS)
        except NoAnswer:
            return False  # a voter that can't sign us in without a quorum must still be reachable
        if not status.learner:
            self._promoted.add(status.raft_id)
        return status.learner

    async def vote_changes(self, address: str, votes: bool) -> None:
        """Return as soon as :meth:`votes` gives another answer than ``votes``."""
        while self.votes(address) == votes:
            await self._listed_anew.wait()

    async def member_leaves(self, address: str) -> None:
        """Return once a member has been listed at this address, and no longer is."""
        for is_listed in (False, True):
            while any(one.address == address for one in self.members) == is_listed:
                await self._listed_anew.wait()

    def doubt(self, leader: Leader) -> None:
        """Distrust a leader that refused a request: poll again before sending it another."""
        if leader is self._leader:
            self._trusted.clear()
            self._wake.set()

    async def follow(self) -> None:
        """Poll until cancelled."""
        while True:
            self._wake.clear()
            answered = await self._poll()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._pause(answered)):
                    await self._wake.wait()

    def _pause(self, answered: bool) -> float:
        if answered:
            return WATCHFUL_SECONDS if self.watchful else CALM_SECONDS
        electing = self._unconfirmed_seconds() < _ELECTION_SECONDS
        return self._hasty if electing else max(self._hasty, WATCHFUL_SECONDS)

    def _unconfirmed_seconds(self) -> float:
        return asyncio.get_running_loop().time() - self._confirmed_at

    async def _poll(self) -> bool:
        """Poll once, and return whether a leader answered."""
        if self.leader is not None and await self._answers(self.leader):
            return True
        await self._search()
        return self.leader is not None and await self._answers(self.leader)

    async def _answers(self, leader: Leader) -> bool:
        """Whether the leader answers soon; if not, the wait continues in the background."""
        if leader.poll is None or leader.poll.done():
            leader.poll = asyncio.create_task(self._confirm(leader))
        await asyncio.wait([leader.poll], timeout=_SOON_SECONDS)
        return leader.poll.done() and leader.poll.result()

    async def _confirm(self, leader: Leader) -> bool:
        """Take the member list from the leader. It answers once a quorum has confirmed that it
        still leads, and the header says whether the term has changed."""
        try:
            listed = await self._gateway.members(leader.address, _ASK_SECONDS, confirmed=True)
        except Silent:
            return False
        except NoAnswer:
            self.doubt(leader)
            return False
        if listed.told_by != leader.raft_id or listed.term != leader.term:
            self.doubt(leader)
            return False
        if leader is self._leader:
            if listed.members != self.members:
                self.members = listed.members
                self._listed_anew.set()  # wakes those that wait now
                self._listed_anew.clear()
            self._confirmed_at = asyncio.get_running_loop().time()
        return True

    async def _search(self) -> None:
        """Ask all nodes for their status. A slow one is awaited in the background, not
        asked twice."""
        self._asking = {at: task for at, task in self._asking.items() if not task.done()}
        candidates = {member.address for member in self.members if not member.learner}
        if self._unconfirmed_seconds() > _LOST_SECONDS:
            candidates |= await self._peers()
        for address in candidates - self._asking.keys():
            self._asking[address] = asyncio.create_task(self._ask(address))
        if self._asking:
            await asyncio.wait(self._asking.values(), timeout=_SOON_SECONDS)

    async def _ask(self, address: str) -> None:
        try:
            status = await self._gateway.status(address, _ASK_SECONDS)
            if not status.learner:
                self.responder, self.locked_out = address, False
            if status.leads and self._prepare:
                await self._prepare(address, status)
            old = self._leader
            if status.leads and old is not None and status.term <= old.term:
                if (old.raft_id, old.term) == (status.raft_id, status.term):
                    self._trusted.set()
                    return
                # A stale leader, unless a quorum confirms it: a restored cluster counts anew.
                await self._gateway.members(address, _ASK_SECONDS, confirmed=True)
            if status.leads and self._leader is old:
                self._elect(Leader(status.raft_id, address, status.term))
        except Unauthenticated as error:
            if not self.locked_out:
                log.error("cannot find the leader: %s. %s", error, self._gateway.login_advice)
            self.responder, self.locked_out = address, True
        except NoAnswer as error:
            if self.responder == address:
                self.responder = ""
            if isinstance(error, Untrusted) and address not in self._untrusted:
                self._untrusted.add(address)
                log.error("TLS with a member failed: %s. Check %s", error, CA)
            if isinstance(error, Silent):
                await self._gateway.renew_token(address, _ASK_SECONDS)

    def _elect(self, leader: Leader) -> None:
        old, self._leader = self._leader, leader
        self._trusted.set()
        if old is not None:
            old.supersede()
