"""Chooses the listener rule, target group and target for each request.

As AWS describes, each request's group is drawn at random by weight. (A fixed pattern would send one
group all the writes of a client that alternates reads and writes.) A group with weight 0 gets no
requests. AWS doesn't document whether the AWSALBTG cookie keeps a client on such a group. Here it
doesn't, because that group is about to be removed.
"""

import base64
import email.utils
import math
import random
import re
import time
from collections.abc import Mapping
from itertools import accumulate

from awsstage.elb.balancer import state
from awsstage.elb.balancer.groups import Group, Target, format_target_id
from awsstage.elb.balancer.heads import Request


class RuleAction:
    """A rule's action, with its target group ARNs resolved to the running groups."""

    def __init__(self, action: state.Action, groups: Mapping[str, Group]) -> None:
        self.action = action
        self._shares = [
            (groups[share.group], share.weight) for share in action.shares if share.weight > 0
        ]
        self._sums = list(accumulate(weight for _, weight in self._shares))
        self._sticky = bool(action.sticky)

    def choose(self, request: Request | None) -> Group | None:
        """Return the group that the sticky cookie names, or else a random group by weight.

        ``request`` is ``None`` for a TCP connection. Returns ``None`` if no group has any weight.
        """
        shares = self._shares
        if len(shares) == 1:
            return shares[0][0]
        if not shares:
            return None
        if self._sticky and request and request.cookie:
            sticky_arn = read_cookie(request.cookie, GROUP_COOKIE)
            for group, _ in shares:
                if group.spec.arn == sticky_arn:
                    return group
        drawn = random.random() * self._sums[-1]
        for (group, _), upper_bound in zip(shares, self._sums, strict=True):
            if drawn < upper_bound:
                return group
        return shares[-1][0]

    def cookies(self, target: Target, speed: float) -> list[bytes]:
        """Return the sticky cookies to set on the target's response. Their durations are in
        simulated seconds, so they're divided by the clock's ``speed``."""
        cookies = []
        spec = target.group.spec
        if spec.sticky:
            cookies.append(
                make_cookie(TARGET_COOKIE, format_target_id(target), spec.sticky / speed)
            )
        if self._sticky:
            cookies.append(make_cookie(GROUP_COOKIE, spec.arn, self.action.sticky / speed))
        return cookies


def choose_target(group: Group, request: Request) -> Target | None:
    """Return the target in the sticky cookie if it's still available, or else the next in turn."""
    if group.spec.sticky and request.cookie:
        name = read_cookie(request.cookie, TARGET_COOKIE)
        if name is not None and (sticky_target := group.find(name)) is not None:
            return sticky_target
    return group.pick()


class Router:
    """Matches requests against a listener's rules, which are in priority order, the default
    last."""

    def __init__(self, rules: tuple[state.Rule, ...], groups: Mapping[str, Group]) -> None:
        self._rules = [(rule.conditions, RuleAction(rule.action, groups)) for rule in rules]

    @property
    def default(self) -> RuleAction:
        """The action of the default rule."""
        return self._rules[-1][1]

    def route(self, request: Request) -> RuleAction | None:
        """Return the action of the first rule whose conditions all match the request."""
        for conditions, forward in self._rules:
            if all(_matches_condition(condition, request) for condition in conditions):
                return forward
        return None


def _matches_condition(condition: state.Condition, request: Request) -> bool:
    if condition.field == "path-pattern":
        return _matches_any(condition.values, request.target.partition(b"?")[0], exact_case=True)
    if condition.field == "host-header":
        return _matches_any(condition.values, request.host.partition(b":")[0])
    if condition.field == "http-request-method":
        return request.method.decode("latin-1") in condition.values
    return _matches_any(condition.values, request.header(condition.header.lower().encode()))


def _matches_any(patterns: tuple[str, ...], value: bytes, exact_case: bool = False) -> bool:
    text = value.decode("latin-1")
    flags = re.DOTALL | (0 if exact_case else re.IGNORECASE)
    return any(re.fullmatch(_wildcard_to_regex(pattern), text, flags) for pattern in patterns)


def _wildcard_to_regex(pattern: str) -> str:
    return "".join({"*": ".*", "?": "."}.get(char, re.escape(char)) for char in pattern)


# Sticky session cookies: `AWSALB` binds a client to a target, and `AWSALBTG` to a target group.
#
# AWS encrypts its cookies, and documents only that clients must not read them. Nothing is secret
# here, so ours are `EXPIRY|VALUE` in unpadded base64, where the expiry is a real Unix timestamp.


TARGET_COOKIE = b"AWSALB"
GROUP_COOKIE = b"AWSALBTG"


def make_cookie(name: bytes, value: str, seconds: float) -> bytes:
    """Return a ``Set-Cookie`` value that expires after this many real seconds."""
    expires_at = time.time() + seconds
    encoded = base64.urlsafe_b64encode(f"{expires_at:.3f}|{value}".encode()).rstrip(b"=")
    expires = email.utils.formatdate(math.ceil(expires_at), usegmt=True).encode()
    return b"".join((name, b"=", encoded, b"; Expires=", expires, b"; Path=/"))


def read_cookie(header: bytes, name: bytes) -> str | None:
    """Decode a cookie from :func:`make_cookie`. Return ``None`` if missing, expired or
    malformed."""
    for pair in header.split(b";"):
        key, _, encoded = pair.strip().partition(b"=")
        if key != name:
            continue
        try:
            text = base64.urlsafe_b64decode(encoded + b"=" * (-len(encoded) % 4)).decode()
            expires_at, _, value = text.partition("|")
            return value if float(expires_at) > time.time() else None
        except ValueError:
            return None
    return None
