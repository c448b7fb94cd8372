"""Rehearses the configuration in docs/guard/example.md, with real etcd in the playground.

To update the page's transcript, put etcd 3.7 on your PATH and run ``python -m
tests.docs.guard_example``. It takes about ten minutes, because the bake runs in real time.
"""

import json
import re
import tempfile
import tomllib
from pathlib import Path

from awsstage.testing.service import until
from tests.docs.blocks import ROOT, iter_code_blocks
from tests.docs.live_playground import LivePlayground, live_playground

PAGE = "docs/guard/example.md"
SERVICES = ("node-1", "node-2", "node-3")
_ACCOUNT_IDS = ("vpc", "private_subnets", "tasks_security_group", "execution_role")
_OMITTED = re.compile(r" +\d+:\d\d  (state|request|revision|stage|check|waits|raft) |  \S| {10,}\S")
"""The detailed events, and the summary's rows with their wrapped lines."""


def get_example_block(language: str) -> str:
    """Return the page's only code block in this language."""
    (text,) = (
        candidate.text
        for candidate in iter_code_blocks()
        if (candidate.page, candidate.language) == (PAGE, language)
    )
    return text


def install_example(playground: LivePlayground) -> None:
    """Install the page's configuration, with the playground's IDs in place of the made-up ones."""
    playground.run("init", "--from-service", f"main/{','.join(SERVICES)}")
    file = playground.folder / "quorumshift.toml"
    adopted, text = tomllib.loads(file.read_text("utf-8"))["adopt"], get_example_block("toml")
    for key in _ACCOUNT_IDS:
        text = re.sub(rf"(?m)^{key} = .*", f"{key} = {json.dumps(adopted[key])}", text)
    file.write_text(text, encoding="utf-8")
    playground.run("install", "--yes")


def watch_deployment(playground: LivePlayground) -> str:
    """Update all three services to v2 through the ECS API, and return what ``watch`` prints."""
    ecs = playground.client("ecs")
    accepted = ecs.meta.service_model.operation_model("RegisterTaskDefinition").input_shape.members
    for name in SERVICES:
        definition = ecs.describe_task_definition(taskDefinition=name)["taskDefinition"]
        (container,) = definition["containerDefinitions"]
        container["image"] = container["image"].replace(":v1", ":v2")
        ecs.register_task_definition(
            **{key: definition[key] for key in definition.keys() & accepted}
        )
    for name in SERVICES:
        ecs.update_service(cluster="main", service=name, taskDefinition=f"{name}:2")
    until(lambda: "follow-" in playground.run("history"), 300)
    return playground.run("watch")


def shorten_transcript(output: str) -> str:
    """Return the console block for this output of ``watch``, without the detailed lines."""
    kept = (line for line in output.splitlines() if not _OMITTED.match(line))
    return "\n".join(("$ quorumshift watch", *kept, "…"))


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch, live_playground(Path(scratch)) as running:
        install_example(running)
        transcript = shorten_transcript(watch_deployment(running))
    page = (
        (ROOT / PAGE).read_text(encoding="utf-8").replace(get_example_block("console"), transcript)
    )
    (ROOT / PAGE).write_text(page, encoding="utf-8")
