"""Records a release's public interface and stored data, for the compatibility tests.

    python -m tests.releases.record tests/releases/VERSION

Run it once, when you make the release. Never edit a recording to make a test pass. If a name is
removed on purpose, list it in ``KNOWN_REMOVALS`` and in the changelog. The recording consists of:

- ``interface.txt``: a line for each subject (such as ``command deploy``), with a word for each
  promise (such as ``--image=``). Delete it when the release is no longer supported.
- ``stored.json.xz``: the state machines, the events that their functions received in simulated
  deployments, a response from ``Observe``, and the items written to DynamoDB.
- The example configurations. Add a file by hand for new keys that no example sets.
"""

import argparse
import inspect
import json
import lzma
import sys
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import yaml

import quorumshift.config
from quorumshift import starter
from quorumshift.cli.documents import DOCUMENTS
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.json_schema import build_schema
from quorumshift.cli.main import build_parser
from quorumshift.config.keys import get_key_fields
from quorumshift.config.schema import get_sections
from quorumshift.domain import errors
from quorumshift.domain.request.request import KEYS
from quorumshift_rehearsal.faults.table import FAULTS
from tests.crash import functions, machines
from tests.crash.faults import read
from tests.crash.scripted import IMAGE
from tests.crash.tables import Tables
from tests.crash.world import World
from tests.guard_harness import import_guard_harness
from tests.workflows.overlapping_releases import OverlappingReleases
from workflows.rendered import VARIANTS

Promises = Iterator[tuple[str, str]]
ROOT = Path(quorumshift.config.__file__).parents[2]
RUNS = {"build@0": "Deployed", "alarm@80+600": "RolledBack"}
"""The expected outcome of each fault schedule (see tests/crash/faults.py). Together, these
deployments invoke most of the Lambda functions."""
GUARDED_RUNS = {
    "checks@0 save@0 retire@900+86400": "rolling:static",
    "bad:voter@0+20 update@600": "rolling:static,outside",
    "bad:crashes@0 revert@3000": "rolling:static,outside,hold",
}
"""The engine for each fault schedule. They cover a successful deployment with a task retirement, a
rollback, and a hold."""
PRESET = "valkey"
"""A declared server that has the newest keys."""
EVENTS_PER_FUNCTION = 2
"""The second event includes whatever the first invocation added to the execution's state."""


def describe_interface() -> dict[str, set[str]]:
    """Return the current code's promises, by subject."""
    promises = defaultdict(set)
    for subject, word in (
        *_list_cli_promises(),
        *_list_json_promises(),
        *_list_config_promises(),
        *_list_action_and_http_promises(),
    ):
        promises[subject].add(word)
    promises["request"] = set(KEYS)
    promises["faults"] = set(FAULTS)
    promises["exit codes"] = {f"{code.name}={code.value}" for code in ExitCode}
    promises["errors"] = {name for name, value in vars(errors).items() if inspect.isclass(value)}
    return promises


def _list_cli_promises() -> Promises:
    (subparsers,) = (
        action
        for action in build_parser()._actions
        if isinstance(action, argparse._SubParsersAction)
    )
    for name, command in subparsers.choices.items():
        for action in command._actions:
            for option in action.option_strings:
                yield f"command {name}", option + ("" if action.nargs == 0 else "=")
                yield from (
                    (f"command {name}", f"{option}={choice}") for choice in action.choices or ()
                )


def _list_json_promises() -> Promises:

    for command, document in DOCUMENTS.items():
        json_schema = build_schema(command, document)
        yield from _list_key_promises(f"json {command} ", json_schema, json_schema["$defs"], ())


def _list_key_promises(path: str, node: Any, defs: Any, ancestors: tuple[str, ...]) -> Promises:
    """Yield the promises for each key in a JSON schema. ``key:string`` means that the value is
    always a string, ``key!`` that the key is required, and ``key=a`` that the value may be ``a``.
    """
    for alternative, visited in _expand_alternatives(node, defs, ancestors):
        if "items" in alternative:
            yield from _list_key_promises(f"{path}[]", alternative["items"], defs, visited)
        for key, value in alternative.get("properties", {}).items():
            forms = [form for form, _ in _expand_alternatives(value, defs, ())]
            types = [form.get("type", "string" if "enum" in form else "any") for form in forms]
            names = {
                name
                for json_type in types
                for name in ([json_type] if isinstance(json_type, str) else json_type)
            }
            yield path.strip(), f"{key}:{'|'.join(sorted(names))}"
            words = [key, *(f"{key}={word}" for form in forms for word in form.get("enum", ()))]
            words += [f"{key}!"] if key in alternative["required"] else []
            yield from ((path.strip(), word) for word in words)
            yield from _list_key_promises(f"{path}.{key}", value, defs, visited)


def _expand_alternatives(
    node: Any, defs: Any, ancestors: tuple[str, ...]
) -> Iterator[tuple[Any, Any]]:
    if name := node.get("$ref", "").rpartition("/")[2]:
        if name not in ancestors:
            yield defs[name], (*ancestors, name)
    elif "anyOf" in node:
        for alternative in node["anyOf"]:
            yield from _expand_alternatives(alternative, defs, ancestors)
    else:
        yield node, ancestors


def _list_config_promises() -> Promises:
    for name in quorumshift.config.__all__:
        parameters = inspect.signature(getattr(quorumshift.config, name)).parameters.values()
        for index, parameter in enumerate(parameters):
            position = "" if parameter.kind is parameter.KEYWORD_ONLY else f"@{index}"
            yield f"python {name}", parameter.name + position
    for table, (_, hint) in get_sections(quorumshift.config.Configuration).items():
        for field in get_key_fields(getattr(hint, "__args__", [hint])[0]).values():
            yield f"table {table}", field.name


def _list_action_and_http_promises() -> Promises:
    action = yaml.safe_load((ROOT / "action.yml").read_text())
    for part in ("inputs", "outputs"):
        yield from ((f"action {part}", name) for name in action[part])
    contract = yaml.safe_load((ROOT / "docs" / "raft-over-http.yaml").read_text())
    for path, calls in contract["paths"].items():
        yield from ((f"http {path}", method) for method in calls if method != "parameters")


def capture_execution_data() -> dict[str, Any]:
    """Simulate ``RUNS``, and return the state machines, the functions' events, and the response
    that ``Observe`` sends to the CLI."""
    events: dict[str, dict[str, list[Any]]] = {}
    real_handler, responses = functions.handler, []

    def handler(state):
        def recording(event, context):
            if not responses:
                responses.append(real_handler("Observe")({}, context))
            state_events = events[faults].setdefault(state, [])
            if len(state_events) < EVENTS_PER_FUNCTION:
                state_events.append(json.loads(json.dumps(event)))
            return real_handler(state)(event, context)

        return recording

    for faults in RUNS:
        events[faults] = {}
        with mock.patch.object(functions, "handler", handler):
            World(read(faults), strict=True).run()
    definitions = {name: machines.definition(name) for name in (*machines.ARNS, *VARIANTS)}
    return {"machines": definitions, "events": events, "observe": responses[0]}


def capture_table_writes() -> list[tuple[str, Any]]:
    """Return the ID and value of each DynamoDB item that a simulated guard or pipeline writes."""
    guard = import_guard_harness("crash.world")
    with mock.patch.object(Tables, "_put", autospec=True, side_effect=Tables._put) as put:
        for faults, engine in GUARDED_RUNS.items():
            guard.RollingWorld(read(faults, guard.KINDS), engine=engine).run()
        pipeline = OverlappingReleases(read(""), strict=True)
        pipeline.add_migration()
        pipeline.start("release", {"image": IMAGE}, at_second=0)
        pipeline.run_executions()
    items = (call.kwargs["Item"] for call in put.call_args_list)
    return [(item["id"]["S"], json.loads(item["value"]["S"])) for item in items]


def collect_configurations() -> dict[str, str]:
    """Return the shipped configurations, and two that ``init`` writes for a guard, by name."""
    examples = ROOT.glob("examples/*/quorumshift.toml")
    return {
        **{file.parent.name: file.read_text() for file in examples},
        "snaketron": (ROOT / "quorumshift.toml").read_text(),
        "rolling": starter.build_files("etcd", "sample", "rolling")[starter.CONFIGURATION].decode(),
        "declared": starter.build_files(PRESET, "sample")[starter.CONFIGURATION].decode(),
    }


def format_interface(promises: dict[str, set[str]]) -> str:
    """Return the text of ``interface.txt``. Subjects with the same promises share a line."""
    subjects = defaultdict(list)
    for subject, words in promises.items():
        subjects[" ".join(sorted(words))].append(subject)
    return "".join(sorted(f"{', '.join(names)}\t{words}\n" for words, names in subjects.items()))


def parse_interface(text: str) -> dict[str, set[str]]:
    """Parse the output of :func:`format_interface`."""
    lines = (line.split("\t") for line in text.splitlines())
    return {
        subject: set(words.split()) for subjects, words in lines for subject in subjects.split(", ")
    }


def main(folder: Path) -> None:
    """Write the record, with the shipped configurations and the sample's outputs."""
    from quorumshift_rehearsal.synthesis import get_assembly
    from tests.infra.template import merge_stacks

    folder.mkdir()
    sample = ROOT / "examples" / "etcd" / "quorumshift.toml"
    outputs = merge_stacks(get_assembly(sample, {}, print))["Outputs"]
    promises = {**describe_interface(), "outputs": set(outputs)}
    (folder / "interface.txt").write_text(format_interface(promises))
    data = {**capture_execution_data(), "table": capture_table_writes()}
    (folder / "stored.json.xz").write_bytes(lzma.compress(json.dumps(data).encode()))
    for name, text in collect_configurations().items():
        lines = (line for line in text.splitlines() if line and line[0] != "#")
        (folder / f"{name}.toml").write_text("".join(f"{line}\n" for line in lines))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
