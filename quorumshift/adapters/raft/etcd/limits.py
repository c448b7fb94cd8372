"""Kinds of etcd clusters that this adapter cannot work with. People are told before a deployment
changes anything."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from quorumshift.adapters.raft.etcd.view import OLDEST, EtcdStatus
from quorumshift.adapters.raft.json_http import COMMON_NAME, NO_PAGE
from quorumshift.adapters.raft.statuses import NoStatus, tls_troubles

_NEED_GRPC = {
    NO_PAGE: "The nodes have no JSON gateway.",
    COMMON_NAME: "With authentication on, etcd's JSON gateway refuses every client "
    "whose certificate has a common name.",
}
"""What etcd answers, in plain text → what that means."""


def unworkable(
    statuses: Sequence[EtcdStatus], silent: Sequence[NoStatus], *, confirmed: bool, has_user: bool
) -> tuple[str, ...]:
    """A sentence for each limit that this cluster meets: what was seen, and what to do.

    ``confirmed``: a quorum has confirmed the member list. ``has_user``: there is one to sign in.
    """
    denied = [(one.address, one.refusal) for one in statuses if one.refusal]
    if not statuses:  # from 3.5.28 on even a status needs a user
        denied = [one.denied for one in silent if one.denied[1]]
    found = list(_refusals(denied, has_user))
    voters = [one for one in statuses if not one.report.learns]
    old = [f"{one.address} ({one.version or 'it told none'})" for one in voters if not one.confirms]
    if old and not confirmed:
        least = ".".join(map(str, OLDEST))
        found.append(
            f"The version of etcd is below {least}: {', '.join(old)}. Such a node reads the member "
            "list from its own memory, so no quorum can confirm it. Upgrade the cluster to "
            f"{least} or newer first, one node at a time, as etcd's documentation says."
        )
    if not statuses:
        found += tls_troubles(silent)
        for sign, why in _NEED_GRPC.items():
            if any(sign in one.why for one in silent):
                found.append(f"{why} Set raft.grpc = true, and deploy the stacks again.")
    return tuple(found)


def _refusals(denied: Sequence[tuple[str, str]], has_user: bool) -> Iterator[str]:
    """``denied``: addresses, and what each node says against our user."""
    for text in dict.fromkeys(said for _, said in denied):
        who = ", ".join(address for address, said in denied if said == text)
        if not has_user:
            yield (
                f"{who} asked for a user: authentication is on in this etcd cluster, and without a "
                f"user every change of members is refused ({text!r}). Name a secret with the "
                "username and the password of a user with the role root in raft.secret."
            )
        else:
            yield (
                f"{who} refused the user of the nodes' secret (raft.secret): {text!r}. Correct "
                "username and password there, and give the user the role root (etcdctl user "
                "grant-role NAME root)."
            )
