"""What each verb prints with ``--output json``, as types (``quorumshift schema`` shows them).

What is not here is a dataclass of the domain. Tests hold real outputs against the schemas.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any, TypedDict

from quorumshift.domain.account.findings import Finding, Left
from quorumshift.domain.account.questions import Question
from quorumshift.domain.cluster.health import Verdict
from quorumshift.domain.doctor import Check, CheckState
from quorumshift.domain.handover.prospect import Prospect
from quorumshift.domain.messages.chronicle import News
from quorumshift.domain.messages.ending import Ending
from quorumshift.domain.recovery.gaps import Gap
from quorumshift.domain.recovery.lone_restart import Recovered
from quorumshift.domain.request.preview import Preview
from quorumshift.domain.rollout.rollout import HookResult, Rollout, Traffic
from quorumshift.report.json_schema import Schema, Together, schema_of
from quorumshift.report.nodes import NodeRow
from quorumshift.usecases.stopping import Stopped

_Revision = TypedDict("_Revision", {"from": str, "to": str, "image": str, "registered": bool})


class Revision(_Revision, total=False):
    """The revisions of the task definition.

    ``from``: the ARN of the one before.
    ``to``: the ARN of the new one.
    ``image``: its image.
    ``registered``: whether it was registered for this deployment.
    ``serves``: the digest that served before, if that revision names its image by a tag.
    ``moved``: the same revision is deployed again, but its tag names another image by now.
    ``warnings``: where it may differ from what was meant.
    """

    serves: str
    moved: bool
    warnings: list[str]


class Record(TypedDict):
    """One execution of the state machine ``deploy``, and what it deploys.

    ``execution``: its name.
    ``executionArn``: its ARN.
    ``ending``: how it ended.
    ``status``: the same in the words of Step Functions.
    ``state``: the last state that it entered.
    ``error``: the name of the error that ended it (docs/troubleshooting.md), or empty.
    ``cause``: why it did not succeed, or empty.
    ``request``: what was asked for, with the keys of a request.
    ``revision``: the ARNs of the task definition before and after, and the image.
    ``replaces``: the id of the deployment that was stopped to make room for this one.
    ``deployment``: the id of its deployment.
    ``rollback``: the id of the deployment that rolls it back.
    ``traffic``: how the traffic is split now, in percent; only while it runs.
    ``checks``: what the hooks, and a person who was asked, have said.
    ``started``: ISO 8601, in UTC.
    ``seconds``: how long it took, or has taken so far.
    ``next``: the command that a person most likely needs now.
    """

    execution: str
    executionArn: str
    ending: Ending
    status: str
    state: str
    error: str
    cause: str
    request: dict[str, Any]
    revision: Revision | None
    replaces: str | None
    deployment: str | None
    rollback: str | None
    traffic: Traffic | None
    checks: list[HookResult]
    started: str
    seconds: float
    next: str


class _Followed(TypedDict, total=False):
    """``timeline``: everything that happened, if the command has followed it."""

    timeline: list[News]


class Declined(TypedDict):
    """Nothing was started.

    ``execution``: there is none.
    ``ending``: ``refused``, or ``skipped`` for a dry run that nothing would refuse.
    ``preview``: what would have happened, and what refuses it.
    """

    execution: None
    ending: Ending
    preview: Preview


class _Named(TypedDict):
    """``execution``: its name."""

    execution: str


class Serving(TypedDict):
    """What serves.

    ``taskDefinition``: the ARN of the revision.
    ``image``: its image.
    ``users``: where users are led, as measured now.
    """

    taskDefinition: str
    image: str
    users: str


class _Stage(TypedDict):
    """``stage``: the last stage that it has begun.
    ``waits``: where it waits for an approval now; empty: it does not.
    """

    stage: str | None
    waits: str


class Status(TypedDict):
    """What serves, what is being deployed, how the cluster stands.

    ``service``: its name.
    ``serving``: what serves.
    ``deployment``: the one that is under way.
    ``execution``: the one that is under way.
    ``last``: the last execution, if none is under way.
    ``cluster``: whether the Raft cluster is healthy. ``null``: see ``trouble``.
    ``tasks``: how many tasks there are, and how many vote, in a sentence.
    ``nodes``: the tasks and the members of the cluster.
    ``gaps``: why the quorum is not guarded.
    ``trouble``: why the cluster could not be looked at, or empty.
    """

    service: str
    serving: Serving
    deployment: Annotated[dict[str, Any], Together((Rollout, _Stage))] | None
    execution: Record | None
    last: Record | None
    cluster: Verdict | None
    tasks: str
    nodes: list[NodeRow] | None
    gaps: list[Gap]
    trouble: str


class _Busy(TypedDict):
    """``busy``: the id of the deployment that is under way, or empty."""

    busy: str


class CheckedGroup(TypedDict):
    """The checks of one subject.

    ``name``: the subject.
    ``state``: the worst of the checks that could be made.
    ``checks``: each check.
    """

    name: str
    state: CheckState
    checks: list[Check]


class Diagnosis(TypedDict):
    """What was checked.

    ``state``: ``ng`` if anything is wrong.
    ``counts``: how many checks have each state.
    ``groups``: the checks by subject.
    """

    state: CheckState
    counts: dict[str, int]
    groups: list[CheckedGroup]


class Answer(TypedDict):
    """What a person said.

    ``deployment``: its id.
    ``at``: where it waited: ``before-traffic`` or ``before-handover``.
    ``approved``: whether it goes on.
    ``reason``: who said it, and why.
    """

    deployment: str
    at: str
    approved: bool
    reason: str


class Written(TypedDict):
    """The page that was written.

    ``file``: its path.
    ``execution``: the name of the execution that it shows.
    ``ending``: how that ended.
    """

    file: str
    execution: str
    ending: Ending


class Replaced(TypedDict):
    """A node that is replaced.

    ``task``: the ARN of its task.
    ``tasks``: how many tasks the service wants afterwards.
    ``ending``: ``running`` or ``replaced``.
    """

    task: str
    tasks: int
    ending: str


class Questions(TypedDict):
    """What an account can be asked.

    ``questions``: each with its possible answers.
    """

    questions: list[Question]


class _Left(TypedDict):
    """``left``: what was made for it and could not be removed."""

    left: list[Left]


_EXECUTION = Annotated[dict[str, Any], Together((Record, _Followed))]
DOCUMENTS: Mapping[str, Any] = {
    "doctor": Diagnosis,
    "deploy": _EXECUTION | Declined,
    "status": Status,
    "watch": _EXECUTION,
    "report": Written,
    "approve": Answer,
    "reject": Answer,
    "verify": Annotated[dict[str, Any], Together((Verdict, _Busy))],
    "stop": _EXECUTION | Annotated[dict[str, Any], Together((_Named, Stopped))],
    "rollback": _EXECUTION | Declined,
    "replace": Replaced,
    "recover": Recovered,
    "history": list[Record],
    "plan": Prospect,
    "probe": Annotated[dict[str, Any], Together((Finding, _Left))] | Questions,
    "raft": Diagnosis,
}
"""Verb → the type of what it prints."""


def schema(verb: str, document: Any) -> Schema:
    """The JSON Schema of what a verb prints. ``document``: the type of that."""
    title = f"quorumshift {verb} --output json"
    about = "A later version may add keys, and values to an enum. Ignore what you do not know."
    return schema_of(document, title, about)
