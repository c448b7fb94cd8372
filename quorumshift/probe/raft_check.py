"""Tests a Raft cluster of a team's own against what a handover will ask of it."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence

from quorumshift.doctor.checks import Checklist, Group, because, join_sorted
from quorumshift.doctor.raft import check_health_and_handover, check_healthy, check_nodes
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    RaftMember,
    RaftRole,
    RaftView,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.errors import ChangeRefused, QuorumshiftError, Transient
from quorumshift.domain.text import and_list
from quorumshift.ports.raft import CheckedRaft
from quorumshift.ports.system import Clock
from quorumshift.servers.base import OWN_RAFT_PAGE, NodeApi
from quorumshift.usecases.cluster.observer import compare_copies

NOBODY = "9007199254740881"
"""A Raft id that no member has, valid both as a number and as a string."""
PAUSE = 0.2
"""The pause between two polls, in seconds."""
_STATUS, _MEMBERS, _COPIES = "status", "members", "copies"
_OF_A_CLUSTER = ("every node answers", "member list", "health", "handover")
_UNKNOWN, _LEADER = "members that do not exist", "leadership"
_ADMIT, _AGAIN, _PROMOTE, _REMOVE = "admission", "repetition", "promotion", "removal"
_OF_A_SPARE = (_ADMIT, _AGAIN, _PROMOTE)
_FIXES = {
    _UNKNOWN: "treat the removal of an unknown member as done, and refuse its promotion",
    _LEADER: "have the leader transfer its leadership on request, or pass `--without transfer` if "
    "your library can't",
    _ADMIT: "check that the spare node is running, and respond to an admission only after the "
    "leader has committed it. Pass `--without learners` if new members vote at once",
    _AGAIN: "treat the admission of an existing member as done, and leave its role unchanged",
    _PROMOTE: "promote a learner once it has caught up, under the ID that it reports itself",
}
_LATE_SECONDS = 1.0
"""How long after its request a change may still be applied; then a node gives up."""
_HERE = {
    "tls": "use an https:// URL",
    "secret": "pass the secret with --secret-file",
    "tls_name": "pass the name with --tls-name",
    "grpc": "add --grpc",
}
"""A ``[raft]`` key that advice may name → the equivalent advice for this command."""
_NOT_SHOWN = "the request succeeded, but the leader's member list does not show the change"


class RaftCheck:
    """Checks that a Raft cluster supports a handover. ``addresses``: those of its nodes."""

    def __init__(
        self,
        raft: CheckedRaft,
        clock: Clock,
        policy: Policy,
        addresses: Sequence[str],
        stopped: Callable[[], bool] = lambda: False,
        api: NodeApi | None = None,
    ) -> None:
        """``stopped``: whether the operator has interrupted the check, which then only undoes its
        changes. ``api``: the API through which ``raft`` queries the nodes."""
        self._api = api or NodeApi()
        self._stopped = stopped
        self._raft = raft
        self._clock = clock
        self._policy = policy
        self._addresses = tuple(dict.fromkeys(addresses))

    def reads(self) -> Group:
        """Run the read-only checks of what the nodes report."""
        checks = Checklist("what the nodes tell")
        silent = self._silent()
        view = self._raft.observe(self._addresses)
        known = " ".join(view.unsupported)
        here = [_HERE[key] for key in _HERE if re.search(rf"raft\.{key}\b", known)]
        if silent or here:
            fix = known or f"see {self._api.fields} for the required fields"
            fix += f" (For this command, {'; '.join(here)}.)" if here else ""
            checks.fail(_STATUS, "; ".join(silent) or "the nodes denied access", fix)
            checks.skip(because("a node did not return a valid status"), _MEMBERS, *_OF_A_CLUSTER)
            return checks.group()
        checks.ok(_STATUS, f"all {len(self._addresses)} nodes returned a valid status")
        if wrong := _odd_members(view, self._addresses):
            checks.fail(_MEMBERS, *wrong)
            checks.skip(
                because("the member list doesn't match the nodes that you passed"), *_OF_A_CLUSTER
            )
            return checks.group()
        checks.ok(_MEMBERS, join_sorted(one.address for one in view.members))
        if self._api.gaps:
            self._unconfirmed(checks, view)
            return checks.group()
        replicas = {one.address for one in view.members if one.replica}
        ours = [one for one in self._addresses if one not in replicas]
        tasks = [Task(one, one, Colour.BLUE, ready=True) for one in ours]
        found = build_cluster_observation(
            at=self._clock.now(),
            tasks=tasks,
            desired=len(tasks),
            view=view,
            learners_in_all=self._raft.dialect.learners_in_all,
        )
        check_nodes(checks, found, self._api.manual)
        if self._api.blue_green:
            check_health_and_handover(
                checks, found, self._raft.dialect, self._policy, list_steps=True
            )
        else:
            check_healthy(checks, found, self._raft.dialect, self._policy)
        self._check_copies(checks, found)
        return checks.group()

    def _check_copies(self, checks: Checklist, found: ClusterObservation) -> None:
        """Check that the members' copies of the data agree, if the server kind can tell."""
        copies = compare_copies(self._raft, found, self._policy)
        if copies is None:
            return
        if copies.agreement is Agreement.UNSUPPORTED:
            checks.skip(because(copies.what), _COPIES)
        else:
            fix = f"resolve the problem above, then run the check again; see {self._api.manual}"
            checks.require(copies.allows_any_removal, _COPIES, copies.sentence, fix)

    def changes(self, spare: str) -> Group:
        """Try every change, and undo it. ``spare``: the address of a node that is no member, to be
        admitted and removed; empty: there is none."""
        checks = Checklist("what the nodes do")
        view = self._raft.observe(self._addresses)
        usable = view.membership is MemberListSource.CONFIRMED and not view.unsupported
        if self._silent() or not usable or _odd_members(view, self._addresses):
            why = because("the cluster is unhealthy, so a change would be unsafe")
            why = because("this API can't change the membership safely") if self._api.gaps else why
            checks.skip(why, _UNKNOWN, _LEADER, *_OF_A_SPARE, _REMOVE)
            return checks.group()
        self._ask_for_nobody(checks, view)
        self._move_leadership(checks, view)
        if not spare:
            why = because("you didn't pass a spare node with --spare")
            checks.skip(why, *_OF_A_SPARE, _REMOVE)
        elif _at(view, spare):
            checks.skip(because(f"{spare} is already a member"), *_OF_A_SPARE, _REMOVE)
        else:
            self._admit(checks, spare)
            self._remove(checks, spare)
        return checks.group()

    def _advise(self, name: str) -> str:
        is_own_code = self._api.manual.startswith(OWN_RAFT_PAGE)
        fix = _FIXES[name] if is_own_code else "look for the cause in the nodes' logs"
        return f"{fix}; see {self._api.manual}"

    def _unconfirmed(self, checks: Checklist, view: RaftView) -> None:
        """Run the checks that are possible through an API too limited for a handover."""
        agreed, leaders = _reported_leaders(view)
        fix = "wait for the election to finish; if it doesn't, check the nodes' logs"
        checks.require(agreed, "leader", leaders, fix)
        voters = join_sorted(one.address for one in view.members if one.role is RaftRole.VOTER)
        seen = f"{voters} (not confirmed by a quorum)" if voters else " ".join(view.unknown)
        checks.require(
            bool(voters),
            "voters",
            seen,
            "pass the URLs of voters that all belong to the same cluster",
        )
        checks.skip(because("this API doesn't report enough information"), "member list", "health")
        checks.fail("handover", "; ".join(self._api.gaps), self._api.remedy)

    def _silent(self) -> list[str]:
        """Explain, for each node without a valid response, what went wrong."""
        return [why for one in self._addresses if (why := self._raft.why_unreachable(one))]

    def _ask_for_nobody(self, checks: Checklist, view: RaftView) -> None:
        """Ask each voter to remove a non-member, to test that followers accept changes too.
        Learners are skipped: they make no changes, and their lists do not identify the leader."""
        wrong = {}
        for address in (one.address for one in view.members if one.role is RaftRole.VOTER):
            try:
                self._raft.remove(NOBODY, [address])
            except QuorumshiftError as error:
                wrong["removing an unknown member must succeed (204), but failed"] = error
        well = "removing an unknown member is a no-op"
        try:
            if self._raft.dialect.learners_at_a_time:
                well = f"{well}, and promoting one is rejected"
                self._raft.promote(NOBODY, self._addresses)
                wrong["promoting an unknown member must be rejected (409), but succeeded"] = None
        except ChangeRefused:
            pass
        except Transient as error:
            wrong[
                "promoting an unknown member must be rejected (409), but returned a retryable error"
            ] = error
        said = [f"{what}: {error}" if error else what for what, error in wrong.items()]
        seen = "; ".join(said) or well
        checks.require(not wrong, _UNKNOWN, seen, self._advise(_UNKNOWN))

    def _move_leadership(self, checks: Checklist, view: RaftView) -> None:
        """Transfer leadership to another voter, and back."""
        if not self._raft.dialect.leadership_transfer:
            checks.skip(
                because(
                    "this server can't transfer leadership (a handover stops the leader's task "
                    "instead)"
                ),
                _LEADER,
            )
            return
        leader = _leader(view)
        others = [one for one in view.members if one.role is RaftRole.VOTER]
        other = next((one for one in others if one.raft_id != leader), None)
        first = next((one for one in others if one.raft_id == leader), None)
        if first is None or other is None:
            checks.skip(
                because("there is only one voter" if first else "there is no leader"), _LEADER
            )
            return
        if not self._api.aimed_transfer:
            why = self._until(
                lambda: self._raft.transfer(other.raft_id, self._via()),
                lambda now: _leader(now) not in (None, leader),
            )
            seen = why or f"{first.address} stepped down"
            checks.require(not why, _LEADER, seen, self._advise(_LEADER))
            return
        for whom in (other, first):

            def move(raft_id: str = whom.raft_id) -> None:
                self._raft.transfer(raft_id, self._via())

            def leads(now: RaftView, raft_id: str = whom.raft_id) -> bool:
                return _leader(now) == raft_id

            if why := self._until(move, leads, always=whom is first):
                seen = f"could not transfer leadership to {whom.address}: {why}"
                checks.fail(_LEADER, seen, self._advise(_LEADER))
                return
        checks.ok(_LEADER, f"transferred to {other.address} and back")

    def _admit(self, checks: Checklist, spare: str) -> None:
        """Add the node as a learner twice, then promote it; without learners, as a voter twice."""

        def admit() -> None:
            self._raft.admit(spare, self._via())

        def promote() -> None:
            self._raft.promote(self._id_of(spare), self._via())

        steps = (
            (_ADMIT, admit, RaftRole.LEARNER),
            (_AGAIN, admit, RaftRole.LEARNER),
            (_PROMOTE, promote, RaftRole.VOTER),
        )
        if not self._raft.dialect.learners_at_a_time:
            steps = ((_ADMIT, admit, RaftRole.VOTER), (_AGAIN, admit, RaftRole.VOTER))
        for at, (name, step, standing) in enumerate(steps):
            why = self._until(step, _stands(spare, standing), spare, at_once=True)
            if not why and standing is RaftRole.VOTER:
                why = self._until(lambda: None, lambda now: not self._amiss(now, spare), spare)
                why = why and self._amiss(self._raft.observe([*self._addresses, spare]), spare)
            if why:
                checks.fail(name, why, self._advise(name))
                checks.skip(because(f"{name} failed"), *_OF_A_SPARE[at + 1 :])
                return
            checks.ok(name, f"{spare} is a {standing.value}")
        checks.skip(because("this server doesn't support learners"), *_OF_A_SPARE[len(steps) :])

    def _amiss(self, view: RaftView, spare: str) -> str:
        """What is wrong with a node that has just become a voter; empty: nothing."""
        member, report = _at(view, spare), view.reports.get(spare)
        if report is None:
            return self._raft.why_unreachable(spare) or f"{spare} did not respond"
        if member and member.raft_id != report.raft_id:
            return (
                f"the leader lists the node's ID as {member.raft_id!r}, but the node reports "
                f"{report.raft_id!r}; the IDs must match"
            )
        if report.unhealthy_reason:
            return f"{spare} {report.unhealthy_reason}"
        leader = _leader(view)
        if report.leader != leader:
            return f"{spare} reports {report.leader!r} as the leader, but the leader is {leader!r}"
        last = max(one.last_index for one in view.reports.values())
        behind = last - report.applied_index
        if behind > self._policy.trailing_entries:
            return f"{spare} became a voter while {behind} entries behind the leader"
        return ""

    def _remove(self, checks: Checklist, spare: str) -> None:
        """Remove the spare node, whatever happened before. An admission whose reply was late may
        take effect after the first poll, so there is a second one."""
        why = self._taken_out(spare)
        self._clock.sleep(_LATE_SECONDS)
        why = why or self._taken_out(spare)
        fix = f"remove {spare} from the cluster manually; see {self._api.manual}"
        checks.require(not why, _REMOVE, why or f"{spare} is no longer a member", fix)

    def _taken_out(self, spare: str) -> str:
        """Remove the node, if it is a member. A leader is not removed: another one leads first."""

        def remove() -> None:
            view = self._raft.observe([*self._addresses, spare])
            member = _at(view, spare)
            voters = [one.raft_id for one in view.members if one.role is RaftRole.VOTER]
            if member and _leader(view) == member.raft_id:
                if not self._raft.dialect.leadership_transfer:
                    raise ChangeRefused(
                        f"{spare} was elected leader; stop its process before removing it"
                    )
                other = next(one for one in voters if one != member.raft_id)
                self._raft.transfer(other, [spare, *self._addresses])
            self._raft.remove(self._id_of(spare), self._via())

        return self._until(remove, _stands(spare, RaftRole.NON_MEMBER), at_once=True, always=True)

    def _id_of(self, address: str) -> str:
        """The member's id in the leader's list, or ``NOBODY``. Raises ``Transient`` if unknown."""
        view = self._raft.observe(self._addresses)
        if view.membership is not MemberListSource.CONFIRMED:
            raise Transient(" ".join(view.unknown))
        member = _at(view, address)
        return member.raft_id if member else NOBODY

    def _via(self) -> list[str]:
        """List the nodes' addresses, the leader's first."""
        view = self._raft.observe(self._addresses)
        leader = _leader(view)
        leads = {at for at, one in view.reports.items() if one.raft_id == leader}
        return sorted(self._addresses, key=lambda one: one not in leads)

    def _until(
        self,
        step: Callable[[], None],
        done: Callable[[RaftView], bool],
        *more: str,
        at_once: bool = False,
        always: bool = False,
    ) -> str:
        """Repeat the step until a poll shows it, as a handover does; return what went wrong.
        ``at_once``: the first valid poll must show it. ``always``: even after an interrupt."""
        ends = self._clock.now() + self._policy.settle_deadline_seconds
        said = _NOT_SHOWN
        while True:
            if self._stopped() and not always:
                return "the check was interrupted"
            try:
                step()
                said = _NOT_SHOWN
                view = self._raft.observe([*self._addresses, *more])
                if view.membership is not MemberListSource.CONFIRMED:
                    said = " ".join(view.unknown)
                elif done(view):
                    return ""
                elif at_once:
                    return said
            except ChangeRefused as error:
                return str(error)
            except Transient as error:
                said = str(error)
            if self._clock.now() >= ends:
                return f"{said} (retried for {self._policy.settle_deadline_seconds:.0f} s)"
            self._clock.sleep(PAUSE)


def _reported_leaders(view: RaftView) -> tuple[bool, str]:
    """Return whether all nodes report the same member as the leader, and what they report."""
    addresses = {one.raft_id: one.address for one in view.members}
    nodes_by_leader: dict[str, list[str]] = {}
    for address, report in sorted(view.reports.items()):
        nodes_by_leader.setdefault(report.leader or "", []).append(address)

    def describe(leader: str) -> str:
        if leader in addresses:
            return f"{addresses[leader]} as the leader"
        return f"a leader that isn't in the member list (ID {leader!r})" if leader else "no leader"

    if len(nodes_by_leader) <= 1:
        leader = next(iter(nodes_by_leader), "")
        return leader in addresses, f"the nodes report {describe(leader)}"
    claims = (
        f"{and_list(nodes)} {'reports' if len(nodes) == 1 else 'report'} {describe(leader)}"
        for leader, nodes in nodes_by_leader.items()
    )
    return False, f"the nodes disagree: {'; '.join(claims)}"


def _odd_members(view: RaftView, addresses: Sequence[str]) -> tuple[str, str] | None:
    """What is wrong between the members and the nodes that were named, and what to do."""
    if unnamed := [one.address for one in view.members if one.address not in addresses]:
        return (
            f"the cluster has members that you didn't pass: {join_sorted(unnamed)}",
            "pass the URL of every node in the cluster",
        )
    at = [one.address for one in view.members]
    if shared := {one for one in at if at.count(one) > 1}:
        fix = "include the port in every node's URL, and remove any stale members from the cluster"
        return f"several members share the address {join_sorted(shared)}", fix
    ids = {one.raft_id for one in view.members}
    for address, report in view.reports.items():
        if ids and report.leader not in (None, *ids):
            seen = f"{address} reports {report.leader!r} as the leader, but no member has that ID"
            return seen, "make the server report the leader's ID exactly as it appears in `members`"
    return None


def _at(view: RaftView, address: str) -> RaftMember | None:
    return next((one for one in view.members if one.address == address), None)


def _stands(address: str, standing: RaftRole) -> Callable[[RaftView], bool]:
    def stands(view: RaftView) -> bool:
        member = _at(view, address)
        return (member.role if member else RaftRole.NON_MEMBER) is standing

    return stands


def _leader(view: RaftView) -> str | None:
    """The id of the member that says that it leads, in the highest term."""
    ids = {one.raft_id for one in view.members}
    leads = [r for r in view.reports.values() if r.leader == r.raft_id and r.raft_id in ids]
    newest = max(leads, key=lambda one: one.term, default=None)
    return newest.raft_id if newest else None
