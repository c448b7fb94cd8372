"""Compares a GitHub workflow with a service's configuration and stacks, and lists what would keep a
push from deploying."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import PurePosixPath

from quorumshift.adopt.workflow_file import (
    Edit,
    Keys,
    Workflow,
    escape_pattern,
    matches_filter,
    quote,
)

_PLACEHOLDER_COMMENT = "`quorumshift install` fills this in"
"""Marks the variables in a workflow that 0.12.0 wrote."""
_PUSH = ("on", "push")


@dataclass(frozen=True, slots=True)
class Target:
    """What the workflow has to match. Paths start at the repository's root."""

    config: str
    action_folder: str = ""
    """Where the service's copy of the action goes, unless the workflow names another folder."""
    machine: str = ""
    """The state machine's ARN."""
    branch: str = ""
    environment: str = ""
    context: str = ""
    """The folder from which CodeBuild builds the image, or empty if it doesn't."""
    files: Sequence[str] = ()
    """The files whose changes need a deployment, even if they're outside the build's context."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A difference at ``keys``. ``fix`` is the instruction, with the exact line."""

    keys: Keys
    reason: str
    fix: str
    edit: Edit | None = None
    """Set if the fix can't undo anything that the team has chosen."""


def find_steps(workflow: Workflow, target: Target) -> list[Keys]:
    """Return the steps that run the action for this service."""
    steps = [
        step
        for job in workflow.list_keys("jobs")
        for step in workflow.list_keys(*job, "steps")
        if workflow.get(*step, "with", "state-machine") is not None
    ]

    def get_machine(step: Keys) -> str:
        return workflow.get_text(*step, "with", "state-machine")

    configs = {step: _find_config(workflow, step) for step in steps}
    own = [step for step in steps if configs[step] == target.config]
    # A step that rolls back or waits needs no configuration file.
    return own + [
        step
        for step in steps
        if not configs[step]
        if (get_machine(step) or None) == target.machine
        or (find_action_folder(workflow, step) or None) == target.action_folder
        or any(step[:2] == one[:2] and get_machine(step) == get_machine(one) for one in own)
    ]


def find_action_folder(workflow: Workflow, step: Keys) -> str:
    """Return the repository's folder that the step runs, or an empty string if the action comes
    from another repository, which the job may have checked out."""
    uses = workflow.get_text(*step, "uses")
    others = (
        workflow.get_text(*checkout, "with", "path")
        for checkout in _list_checkouts(workflow, step, is_own=False)
    )
    if uses[:2] not in ("./", "$/") or any(map(PurePosixPath(uses).is_relative_to, others)):
        return ""
    return _to_repository_path(workflow, step, uses[2:])


def runs_on_push(workflow: Workflow) -> bool:
    return workflow.get(*_PUSH) is not None or "push" in workflow.list_texts("on")


def _find_config(workflow: Workflow, step: Keys) -> str:
    path = workflow.get_text(*step, "with", "config")
    if "steps.push.outputs.config" in path or "env.CONFIG" in path:  # up to 0.12.0, a script set it
        scopes = (*workflow.list_keys(*step[:3]), step[:2], ())
        paths = (workflow.get_text(*scope, "env", "CONFIG") for scope in scopes)
        path = next(filter(None, paths), "quorumshift.toml")
    elif not path and workflow.get_text(*step, "with", "from-event") == "true":
        path = "quorumshift.toml"
    return path and _to_repository_path(workflow, step, path)


def _list_earlier(workflow: Workflow, step: Keys) -> list[Keys]:
    """Return the job's steps before this one."""
    steps = workflow.list_keys(*step[:3])
    return steps[: steps.index(step)]


def _list_checkouts(workflow: Workflow, step: Keys, *, is_own: bool) -> Iterator[Keys]:
    """Yield the earlier steps that check out the workflow's own repository, or else another."""
    for earlier in _list_earlier(workflow, step):
        name = workflow.get_text(*earlier, "with", "repository")
        is_checkout = "checkout" in workflow.get_text(*earlier, "uses")
        if is_checkout and is_own == (not name or "github.repository" in name):
            yield earlier


def _find_checkout(workflow: Workflow, step: Keys) -> Keys | None:
    return next(_list_checkouts(workflow, step, is_own=True), None)


def _to_repository_path(workflow: Workflow, step: Keys, path: str) -> str:
    """Convert a path in the job's workspace, which may have the repository in a subfolder."""
    checkout = _find_checkout(workflow, step)
    folder = PurePosixPath(workflow.get_text(*checkout, "with", "path") if checkout else "")
    return str(PurePosixPath(path)).removeprefix(f"{folder}/")


def _set(keys: Keys, value: str, reason: str, *, is_safe: bool = False) -> Finding:
    edit = Edit(keys, value) if is_safe else None
    return Finding(keys, reason, f"set `{keys[-1]}: {quote(value)}`", edit)


def review_inputs(workflow: Workflow, step: Keys, inputs: Mapping[str, str]) -> Iterator[Finding]:
    """Compare the step with the stacks' state machine, role and region. A value that is already
    there stays, because the team may have its own role."""
    for name, expected in inputs.items():
        keys: Keys = (*step, "with", name)
        if name == "role-to-assume":  # an earlier step may sign in instead
            candidates = [keys, *((*one, "with", name) for one in _list_earlier(workflow, step))]
            keys = next((one for one in candidates if workflow.get(*one) is not None), keys)
        value = workflow.get_text(*keys)
        if not value or ("${{" in value and _PLACEHOLDER_COMMENT in workflow.read_comment(keys)):
            exists = workflow.get(*keys) is not None
            yield _set(keys, expected, f"{name} has no value", is_safe=exists)
        elif "${{" in value:
            yield Finding(keys, f"can't read {value}", f"check that it's `{expected}`")
        elif value != expected:
            yield _set(keys, expected, f"{name} isn't that of these stacks")


def review_action(
    workflow: Workflow, step: Keys, target: Target, *, has_root_action: bool
) -> Iterator[Finding]:
    """Check that GitHub can find the action, which for ``./`` must be in the job's checkout."""
    keys = (*step, "uses")
    uses, checkout = workflow.get_text(*keys), _find_checkout(workflow, step)
    folder = find_action_folder(workflow, step)
    if "<" in uses or (folder == "." and not has_root_action):
        reason, folder = f"GitHub can't find {uses}", target.action_folder
    elif folder and uses.startswith("./"):
        reason = "the checkout is in another folder"
    else:
        return
    if not checkout:
        reason = "GitHub reads a local action from the job's checkout"
        yield Finding(step, reason, "add `- uses: actions/checkout@v7` before this step")
        return
    workspace = PurePosixPath(workflow.get_text(*checkout, "with", "path"))
    if workspace / folder != PurePosixPath(uses):
        yield _set(keys, f"./{workspace / folder}", reason, is_safe=True)
    keys = (*step, "with", "config")
    if workspace.name and workflow.get_text(*keys) == target.config:
        yield _set(keys, str(workspace / target.config), reason, is_safe=True)
    sparse = (*checkout, "with", "sparse-checkout")
    if included := [line.strip().strip("/*") for line in workflow.get_text(*sparse).splitlines()]:
        # A sparse checkout always has the files in the root.
        for needed in (folder, str(PurePosixPath(target.config).parent)):
            if needed != "." and not any(f"{needed}/".startswith(f"{one}/") for one in included):
                yield Finding(sparse, f"the job needs {needed}", f"add the line `{needed}`")


def review_sign_in(workflow: Workflow, step: Keys, target: Target) -> Iterator[Finding]:
    """Check that the step's job runs, and gets a token that the role accepts."""
    job = step[:2]
    keys: Keys = (*job, "environment")
    environment = workflow.get_text(*keys) or workflow.get_text(*keys, "name")
    if environment != target.environment and "${{" not in environment:
        fix = f"set `environment: {quote(target.environment)}` in the job"
        fix = fix if target.environment else "remove the job's environment"
        reason = f'the role requires github.environment, which is "{target.environment}"'
        yield Finding(keys, reason, f"{fix}, or change that key")
    keys = (*job, "permissions")
    keys = ("permissions",) if workflow.get(*keys) is None else keys
    if workflow.get(*keys) != "write-all" and workflow.get_text(*keys, "id-token") != "write":
        yield Finding(keys, "the job can't sign in", "add `id-token: write` to its permissions")
    for keys in ((*job, "if"), (*step, "if")):
        pattern = r"(?:== *'refs/heads/|ref_name *== *')([^']+)'"
        branches = re.findall(pattern, workflow.get_text(*keys))
        if branches and target.branch not in branches:
            reason = f"the condition excludes {target.branch} (build.branch)"
            yield Finding(keys, reason, f"replace `{branches[0]}` with `{target.branch}`")


def review_branch(workflow: Workflow, branch: str) -> Iterator[Finding]:
    """Check that a push to the branch starts the workflow."""
    filters = {keys[-1] for keys in workflow.list_keys(*_PUSH)}
    has_branches = filters & {"branches", "branches-ignore"}
    has_only_tags = filters & {"tags", "tags-ignore"} and not has_branches
    if not has_only_tags and _passes(workflow, "branches", branch):
        return
    keys = (*_PUSH, "branches")
    names = workflow.list_texts(*keys)
    is_safe = _has_one_job(workflow) and len(names) == 1 and names[0] == escape_pattern(names[0])
    instead = " instead of branches-ignore" if "branches-ignore" in filters else ""
    yield Finding(
        keys,
        f"a push to {branch} (build.branch) starts no run",
        f"set `branches: [{quote(branch)}]`{instead}",
        Edit((workflow.list_keys(*keys) or [keys])[0], branch) if is_safe else None,
    )


def review_paths(workflow: Workflow, target: Target) -> Iterator[Finding]:
    """Check that a change to any of the service's files starts the workflow."""
    missing = []
    # No pattern names this file, so only one that has the whole folder matches it.
    any_file = str(PurePosixPath(target.context, "\0", "\0"))
    if target.context and not _passes(workflow, "paths", any_file):
        missing.append(str(PurePosixPath(escape_pattern(target.context), "**")))
    for file in target.files:
        if not (_passes(workflow, "paths", file) or matches_filter(missing, file)):
            missing.append(escape_pattern(file))
    keys = (*_PUSH, "paths")
    patterns = workflow.list_texts(*keys)
    # `init` writes one folder and single files. Any other filter may leave files out on purpose.
    wildcards = [pattern for pattern in patterns if "*" in pattern or pattern.startswith("!")]
    is_safe = len(wildcards) == 1 and re.fullmatch(r"[^*!]+/\*\*", wildcards[0])
    for pattern in missing:
        reason = f"a change to {pattern} may start no run"
        fix = f"add `{quote(pattern)}` to paths"
        if is_safe and workflow.list_keys(*keys) and _has_one_job(workflow):
            yield Finding(keys, reason, fix, Edit((*keys, 0), pattern, inserts=True))
        elif patterns:
            yield Finding(keys, reason, f"{fix}, followed by any `!` patterns for other files")
        else:
            yield Finding(keys, reason, "remove its pattern from paths-ignore")


def _has_one_job(workflow: Workflow) -> bool:
    """Whether an edit of the trigger affects only the deployment."""
    return len(workflow.list_keys("jobs")) == 1


def _passes(workflow: Workflow, filter_name: str, name: str) -> bool:
    """Whether the name passes both ``branches`` and ``branches-ignore``, or those for paths."""
    patterns = workflow.list_texts(*_PUSH, filter_name) or ["**"]
    ignored = workflow.list_texts(*_PUSH, f"{filter_name}-ignore")
    return matches_filter(patterns, name) and not matches_filter(ignored, name)
