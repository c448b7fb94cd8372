"""Records what a release offers and what it stores.

    python -m tests.releases.record tests/releases/VERSION

Run it once, when the release is made. Never edit a record to make a test pass: keep the old name.

``interface.txt`` has a line for each subject, with one word for each promise. A later release must
have all of these words. ``stored.json.xz`` has the state machines, the events that their functions
got in simulated deployments, an answer of ``Observe``, and the items written to DynamoDB.
``manual.txt`` has each page with its anchors. Add a file by hand for new keys that no example sets.
"""

from __future__ import annotations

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
from quorumshift.cli.commands import manual
from quorumshift.cli.documents import DOCUMENTS, schema
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.main import build_parser
from quorumshift.config.keys import get_key_fields
from quorumshift.config.schema import get_sections
from quorumshift.domain import errors
from quorumshift.domain.request.request import KEYS
from quorumshift_rehearsal.faults.table import FAULTS
from tests.crash import functions, machines
from tests.crash.faults import read
from tests.crash.rolling.world import KINDS, RollingWorld
from tests.crash.scripted import IMAGE
from tests.crash.tables import Tables
from tests.crash.world import World
from tests.workflows.team import OverlappingReleases
from workflows.rendered import VARIANTS

Promises = Iterator[tuple[str, str]]
ROOT = Path(quorumshift.config.__file__).parents[2]
RUNS = {"build@0": "Deployed", "alarm@80+600": "RolledBack"}
"""Faults of the crash matrix → how the execution ends. Together they call most functions."""
GUARDED_RUNS = {
    "checks@0 save@0 retire@900+86400": "rolling:static",
    "bad:voter@0+20 update@600": "rolling:static,outside",
    "bad:crashes@0 revert@3000": "rolling:static,outside,hold",
}
"""Faults → the engine: a good version and a retirement, a rollback, and a hold."""
PRESET = "valkey"
"""A declared server that has the newest keys."""
EVENTS_OF_A_FUNCTION = 2
"""The second one has what the first has added to the state."""


def interface() -> dict[str, set[str]]:
    """Subject → promises, of the code that is imported."""
    found = defaultdict(set)
    for subject, word in (*_commands(), *_documents(), *_python(), *_files()):
        found[subject].add(word)
    found["request"] = set(KEYS)
    found["faults"] = set(FAULTS)
    found["exit codes"] = {f"{code.name}={code.value}" for code in ExitCode}
    found["errors"] = {name for name, one in vars(errors).items() if inspect.isclass(one)}
    return found


def _commands() -> Promises:
    (verbs,) = (
        one for one in build_parser()._actions if isinstance(one, argparse._SubParsersAction)
    )
    for name, command in verbs.choices.items():
        for action in command._actions:
            for option in action.option_strings:
                yield f"command {name}", option + ("" if action.nargs == 0 else "=")
                yield from ((f"command {name}", f"{option}={one}") for one in action.choices or ())


def _documents() -> Promises:

    for verb, document in DOCUMENTS.items():
        whole = schema(verb, document)
        yield from _keys(f"json {verb} ", whole, whole["$defs"], ())


def _keys(place: str, node: Any, defs: Any, above: tuple[str, ...]) -> Promises:
    """``key:string`` says that a value is a string and nothing else, ``key!`` that it is always
    there, and ``key=a`` that it may be ``a``."""
    for one, seen in _alternatives(node, defs, above):
        if "items" in one:
            yield from _keys(f"{place}[]", one["items"], defs, seen)
        for key, value in one.get("properties", {}).items():
            forms = [each for each, _ in _alternatives(value, defs, ())]
            types = [each.get("type", "string" if "enum" in each else "any") for each in forms]
            names = {name for each in types for name in ([each] if isinstance(each, str) else each)}
            yield place.strip(), f"{key}:{'|'.join(sorted(names))}"
            words = [key, *(f"{key}={word}" for each in forms for word in each.get("enum", ()))]
            words += [f"{key}!"] if key in one["required"] else []
            yield from ((place.strip(), word) for word in words)
            yield from _keys(f"{place}.{key}", value, defs, seen)


def _alternatives(node: Any, defs: Any, above: tuple[str, ...]) -> Iterator[tuple[Any, Any]]:
    if name := node.get("$ref", "").rpartition("/")[2]:
        if name not in above:
            yield defs[name], (*above, name)
    elif "anyOf" in node:
        for each in node["anyOf"]:
            yield from _alternatives(each, defs, above)
    else:
        yield node, above


def _python() -> Promises:
    for name in quorumshift.config.__all__:
        found = inspect.signature(getattr(quorumshift.config, name)).parameters.values()
        for place, one in enumerate(found):
            position = "" if one.kind is one.KEYWORD_ONLY else f"@{place}"
            yield f"python {name}", one.name + position
    for table, (_, hint) in get_sections(quorumshift.config.Configuration).items():
        for field in get_key_fields(getattr(hint, "__args__", [hint])[0]).values():
            yield f"table {table}", field.name


def _files() -> Promises:
    action = yaml.safe_load((ROOT / "action.yml").read_text())
    for part in ("inputs", "outputs"):
        yield from ((f"action {part}", name) for name in action[part])
    contract = yaml.safe_load((ROOT / "docs" / "raft-over-http.yaml").read_text())
    for path, calls in contract["paths"].items():
        yield from ((f"http {path}", method) for method in calls if method != "parameters")


def stored() -> dict[str, Any]:
    """What running executions hold, and what ``Observe`` answers to a command."""
    events: dict[str, dict[str, list[Any]]] = {}
    real, answers = functions.handler, []

    def handler(state):
        def recording(event, context):
            if not answers:
                answers.append(real("Observe")({}, context))
            kept = events[faults].setdefault(state, [])
            if len(kept) < EVENTS_OF_A_FUNCTION:
                kept.append(json.loads(json.dumps(event)))
            return real(state)(event, context)

        return recording

    for faults in RUNS:
        events[faults] = {}
        with mock.patch.object(functions, "handler", handler):
            World(read(faults), strict=True).run()
    definitions = {name: machines.definition(name) for name in (*machines.ARNS, *VARIANTS)}
    return {"machines": definitions, "events": events, "observe": answers[0]}


def table_writes() -> list[tuple[str, Any]]:
    """Each item that a simulated guard or blue/green pipeline writes, with its value."""
    with mock.patch.object(Tables, "_put", autospec=True, side_effect=Tables._put) as put:
        for faults, engine in GUARDED_RUNS.items():
            RollingWorld(read(faults, KINDS), engine=engine).run()
        pipeline = OverlappingReleases(read(""), strict=True)
        pipeline.add_migration()
        pipeline.start("release", {"image": IMAGE}, at_second=0)
        pipeline.run_executions()
    items = (call.kwargs["Item"] for call in put.call_args_list)
    return [(item["id"]["S"], json.loads(item["value"]["S"])) for item in items]


def manual_names() -> str:
    """A line for each page: its name, and its anchors."""
    return "".join(
        " ".join((name, *manual.split_sections(file.read_text(encoding="utf-8")))) + "\n"
        for name, file in sorted(manual.list_pages().items())
    )


def configurations() -> dict[str, str]:
    """Name → text of the shipped files, and of two that ``init`` writes for a guard."""
    examples = ROOT.glob("examples/*/quorumshift.toml")
    return {
        **{file.parent.name: file.read_text() for file in examples},
        "snaketron": (ROOT / "quorumshift.toml").read_text(),
        "rolling": starter.build_files("etcd", "sample", "rolling")[starter.CONFIGURATION].decode(),
        "declared": starter.build_files(PRESET, "sample")[starter.CONFIGURATION].decode(),
    }


def as_text(promises: dict[str, set[str]]) -> str:
    """Subjects with the same promises share a line."""
    subjects = defaultdict(list)
    for subject, words in promises.items():
        subjects[" ".join(sorted(words))].append(subject)
    return "".join(sorted(f"{', '.join(each)}\t{words}\n" for words, each in subjects.items()))


def from_text(text: str) -> dict[str, set[str]]:
    """The reverse of :func:`as_text`."""
    lines = (line.split("\t") for line in text.splitlines())
    return {one: set(words.split()) for subjects, words in lines for one in subjects.split(", ")}


def main(folder: Path) -> None:
    """Write the record, with the shipped configurations and the sample's outputs."""
    from quorumshift_rehearsal.synthesis import assembly
    from tests.infra.template import merged

    folder.mkdir()
    sample = ROOT / "examples" / "etcd" / "quorumshift.toml"
    outputs = merged(assembly(sample, {}, print))["Outputs"]
    promises = {**interface(), "outputs": set(outputs)}
    (folder / "interface.txt").write_text(as_text(promises))
    (folder / "manual.txt").write_text(manual_names())
    data = {**stored(), "table": table_writes()}
    (folder / "stored.json.xz").write_bytes(lzma.compress(json.dumps(data).encode()))
    for name, text in configurations().items():
        lines = (line for line in text.splitlines() if line and line[0] != "#")
        (folder / f"{name}.toml").write_text("".join(f"{line}\n" for line in lines))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
