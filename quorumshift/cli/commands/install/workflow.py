"""Makes the GitHub workflow fit the stacks after an installation, and refreshes its copy of the
action. The user is told to push only if nothing is left to fix by hand."""

import os
import shlex
from collections.abc import Iterator, Mapping
from pathlib import Path

from quorumshift.adopt import local_action
from quorumshift.adopt import workflow_review as review
from quorumshift.adopt.git_repository import list_ignored
from quorumshift.adopt.github_workflow import describe_target, read_workflows
from quorumshift.adopt.workflow_file import Keys, Workflow
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.service import Service
from quorumshift.config import Configuration
from quorumshift.config.folders import find_root, find_task_definition


def connect_workflow(service: Service) -> str:
    """Update the service's workflows, and return what to tell the user."""
    file, configuration = Path(service.options.config), service.configuration
    has_workflows = (find_root(file.parent.resolve()) / ".github").exists()
    if service.options.dry_run or not (configuration.github.repository or has_workflows):
        return ""
    stack = Installer("install", service).stacks.find(service.names.stack)
    if not (stack and "Deploy" in stack.outputs):
        return ""
    inputs = {"state-machine": stack.outputs["Deploy"]}
    if "GitHubRole" in stack.outputs:
        inputs["role-to-assume"] = stack.outputs["GitHubRole"]
    inputs["region"] = service.account.region
    return WorkflowUpdate(file, configuration, inputs).run()


class WorkflowUpdate:
    """``inputs`` has the stacks' values for the action. Without a role among them, the team has its
    own, so only the action's copy and any empty inputs are written."""

    def __init__(self, file: Path, configuration: Configuration, inputs: Mapping[str, str]) -> None:
        self._file, self._configuration, self._inputs = file, configuration, inputs
        self._input_lines = ", ".join(f"`{name}: {value}`" for name, value in inputs.items())
        self._has_role = "role-to-assume" in inputs
        self._root = find_root(file.parent.resolve())
        self._target = describe_target(file, configuration, inputs["state-machine"])
        self._changes: list[str] = []
        self._to_dos: list[str] = []

    def run(self) -> str:
        workflows, errors = read_workflows(self._root)
        workflows = [one for one in workflows if review.find_steps(one, self._target)]
        for workflow in workflows:
            self._update(workflow)
        if not self._has_role:
            return "\n".join(self._changes + self._to_dos)
        branch, repository = self._target.branch, self._configuration.github.repository
        pushed = [workflow for workflow in workflows if review.runs_on_push(workflow)]
        if not workflows:
            self._to_dos += errors
            self._to_dos.append(
                f"no workflow has a step with `config: {self._target.config}`. That step also "
                f"needs {self._input_lines} (see `quorumshift manual github-actions`)"
            )
        elif not pushed:
            self._to_dos.append(
                f"{workflows[0].file} doesn't run on a push. Unless another workflow starts it, "
                f"add `push: {{branches: [{branch}]}}` under `on`"
            )
        lines = [f"Only the {branch} branch of {repository} can deploy from GitHub."]
        lines += self._changes
        if self._to_dos:
            lines.append("Before you deploy from GitHub, check the following:")
            lines += (f"to do: {to_do}" for to_do in dict.fromkeys(self._to_dos))
        elif self._changes:
            lines.append(self._explain_push(pushed[0]))
        return "\n".join(lines)

    def _update(self, workflow: Workflow) -> None:
        # The same file may also be installed in another account or region.
        steps = [
            step
            for step in review.find_steps(workflow, self._target)
            if (machine := workflow.get_text(*step, "with", "state-machine"))
            == self._target.machine
            or not machine.startswith("arn:")
        ]
        if not steps:
            self._to_dos.append(
                f"{workflow.file} names other stacks, and wasn't changed. To deploy these stacks, "
                f"it needs {self._input_lines}"
            )
            return
        edited, findings = workflow, list(self._review(workflow, steps))
        fixed = []
        for finding in findings:
            if finding.edit and (result := edited.apply(finding.edit)):
                edited = result
                fixed.append(finding)
        if fixed and self._write(workflow.file, edited.text.encode(errors="surrogateescape")):
            self._changes.append(f"Updated {workflow.file}:")
            self._changes += dict.fromkeys(f"  {finding.fix}" for finding in fixed)
            workflow, findings = edited, list(self._review(edited, steps))
        self._to_dos += (
            f"{workflow.file}:{workflow.locate(one.keys)}: {one.reason}, so {one.fix}"
            for one in findings
            if self._has_role
        )
        self._check_files(edited, steps)

    def _check_files(self, workflow: Workflow, steps: list[Keys]) -> None:
        """Refresh the copies of the action, and check the other files that the job reads."""
        task_definition = find_task_definition(self._file)
        is_deployed = any(
            workflow.get_text(*step, "with", "from-event") == "true" for step in steps
        )
        may_register = self._configuration.github.register or not self._has_role
        if is_deployed and task_definition.exists() and not may_register:
            self._to_dos.append(
                f"the job's role can't deploy {task_definition}, so delete that file, or set "
                "`register = true` under [github] and run `quorumshift install` again"
            )
        files = [workflow.file.resolve(), *(self._root / name for name in self._target.files)]
        for name in filter(None, {review.find_action_folder(workflow, step) for step in steps}):
            if local_action.is_copy(folder := self._root / name):
                self._refresh_action(folder)
                files += (folder / local_action.METADATA, folder / local_action.MODULES)
            elif not any(folder.glob("action.y*ml")):
                self._to_dos.append(
                    f"{workflow.file} uses {name}, which has no action, so set "
                    f"`uses: ./{self._target.action_folder}` and run `quorumshift install` again"
                )
        if ignored := list_ignored(self._root, files):
            paths = (os.path.relpath(self._root / name) for name in ignored)
            add = shlex.join(["git", "add", "--force", *paths])
            self._to_dos.append(f"Git ignores files that the job needs, so run `{add}`")

    def _review(self, workflow: Workflow, steps: list[Keys]) -> Iterator[review.Finding]:
        target, has_root_action = self._target, (self._root / local_action.METADATA).exists()
        for step in steps:
            yield from review.review_inputs(workflow, step, self._inputs)
            yield from review.review_action(workflow, step, target, has_root_action=has_root_action)
            if self._has_role:
                yield from review.review_sign_in(workflow, step, target)
        if self._has_role:
            yield from review.review_branch(workflow, target.branch)
            yield from review.review_paths(workflow, target)

    def _refresh_action(self, folder: Path) -> None:
        outdated = local_action.find_outdated(folder, with_guard=self._configuration.uses_guard)
        if outdated and all(self._write(file, content) for file, content in outdated.items()):
            self._changes.append(f"Copied this release's action to {os.path.relpath(folder)}.")

    def _write(self, file: Path, content: bytes) -> bool:
        """Replace the file in one step, and return whether that worked."""
        original = file.resolve()
        draft = original.with_name(f".{original.name}.new")
        try:
            original.parent.mkdir(parents=True, exist_ok=True)
            draft.write_bytes(content)
            os.replace(draft, original)
        except OSError as error:
            self._to_dos.append(
                f"cannot write {os.path.relpath(file)}: {error.strerror}. Fix that, and run "
                "`quorumshift install` again"
            )
            return False
        return True

    def _explain_push(self, workflow: Workflow) -> str:
        # GitHub applies a path filter to the commits that are new to it, so the branch goes first.
        branch = self._target.branch
        text = (
            "To deploy, commit these files with the service's others, and run "
            f"`git push origin HEAD:{branch} && git push origin HEAD`."
        )
        choices = workflow.list_texts("on", "workflow_dispatch", "inputs", "action", "options")
        if workflow.get("on", "push", "paths") and "deploy-commit" in choices:
            run = f"gh workflow run {shlex.quote(workflow.file.name)} --ref {branch}"
            text += f" If no run starts, use `{run} -f action=deploy-commit`."
        return text
