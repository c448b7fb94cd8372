"""Outside its own package, no server kind or engine is imported or recognised by its name.
Nobody asks an engine which sort it is, and no import circle crosses a package."""

import ast
from pathlib import Path

import grimp
import pytest

from quorumshift import registry

pytestmark = pytest.mark.extended

ROOT = Path(__file__).parents[1]
ROOMS = {**registry.SERVERS, **registry.ENGINES}
SELECTORS = {"dialect", "engine", "server", "server_kind", "kind"}
"""Variables and attributes that hold a kind, an engine, or its name."""
AMBIGUOUS = {"http", "ecs"}
"""Also a scheme, or a service of AWS. They count only beside a selector."""
CAST = "quorumshift.engines.blue_green.__init__"
"""It checks the class only to raise an error."""
FLAGS = {"shifts_traffic", "polls_in_function", "node_by_node"}
READS_THE_GUARD = dict.fromkeys(
    (
        "quorumshift.cli.guard_fleet",
        *(
            f"quorumshift.cli.commands.{name}"
            for name in ("overrule", "resume", "wait", "undo", "policy")
        ),
    ),
    frozenset({"node_by_node"}),
)
"""The guard's own commands, and ``stop``, which follows a hold's rollback, take its reader."""
OF_PRESETS = ("quorumshift.doctor.preset_", "quorumshift.servers.declared.upgrades")
"""In these modules, "kafka" names the preset, and not the server kind."""


def leaks(source, module):
    foreign = {
        name: room
        for name, room in ROOMS.items()
        if not f"{module}.".startswith((f"{room}.", f"tasks.{name}.", f"infra.engines.{name}."))
    }
    tree = ast.parse(source)
    constants = {
        target.id: node.value.value
        for node in tree.body
        if isinstance(node, ast.Assign) and isinstance(node.value, ast.Constant)
        for target in node.targets
        if isinstance(target, ast.Name)
    }
    for node in ast.walk(tree):
        imported, compared = [], []
        if isinstance(node, ast.ImportFrom):
            imported = [f"{node.module}.{one.name}" for one in node.names]
        elif isinstance(node, ast.Import):
            imported = [one.name for one in node.names]
        elif isinstance(node, ast.Compare):
            compared = list(ast.walk(node))
        elif isinstance(node, ast.Match):
            patterns = (case.pattern for case in node.cases)
            compared = [part for one in (node.subject, *patterns) for part in ast.walk(one)]
        elif isinstance(node, ast.Dict):
            compared = node.keys
        words = {getattr(one, "id", None) or getattr(one, "attr", None) for one in compared}
        texts = {one.value for one in compared if isinstance(one, ast.Constant)}
        names = (texts | {constants.get(word) for word in words}) & foreign.keys()
        if module.startswith(OF_PRESETS):
            names -= {"kafka"}
        if names - (set() if words & SELECTORS else AMBIGUOUS) or any(
            f"{one}.".startswith(f"{room}.") for one in imported for room in foreign.values()
        ):
            yield f"{module}:{node.lineno}"


def in_the_source(find):
    return [
        place
        for package in ("quorumshift", "infra", "tasks", "workflows")
        for file in (ROOT / package).rglob("*.py")
        if file != ROOT / "quorumshift/config/choices.py"
        if file != ROOT / "quorumshift/cli/commands/manual.py"  # an earlier page is called rolling
        for place in find(file.read_text(), ".".join(file.relative_to(ROOT).with_suffix("").parts))
    ]


def test_no_room_leaks():
    assert in_the_source(leaks) == []


@pytest.mark.parametrize(
    "planted",
    [
        "from quorumshift.servers.etcd.config import KEYS",
        "from quorumshift.engines import ecs",
        "import quorumshift.engines.codedeploy",
        "name == 'etcd'",
        "settings.engine != 'ecs'",
        "raft.dialect in ('http',)",
        "ECS = 'ecs'\nengine.name == ECS",
        "TITLES = {'snaketron': 1}",
        "match engine:\n    case 'ecs': pass",
    ],
)
def test_a_planted_leak_is_found(planted):
    assert list(leaks(planted, "quorumshift.cli.main"))


def questions(source, module):
    """Where code asks for the sort of an engine, by a flag or by its class."""
    for node in ast.walk(ast.parse(source)):
        named = getattr(node, "attr", None) or getattr(node, "id", None)
        by_class = isinstance(node, ast.Call) and getattr(node.func, "id", "") == "isinstance"
        if named in FLAGS - READS_THE_GUARD.get(module, set()) or (
            by_class and "BlueGreen" in ast.unparse(node) and module != CAST
        ):
            yield f"{module}:{node.lineno}"


def test_nobody_asks_which_sort_of_engine_it_is():
    assert in_the_source(questions) == []


@pytest.mark.parametrize(
    "planted",
    [
        "w.engine.shifts_traffic",
        "state.node_by_node",
        "polls_in_function = True",
        "isinstance(engine, BlueGreen)",
    ],
)
def test_a_planted_question_is_found(planted):
    assert list(questions(planted, "quorumshift.cli.main"))


def imports():
    """With those for type annotations, which the import contracts leave out."""
    return grimp.build_graph("quorumshift", cache_dir=None)


def circles_across_packages(graph):
    def package(module):
        parts = module.split(".")
        return parts[: 3 if parts[1:2] in (["engines"], ["servers"]) else 2]

    reached = {module: graph.find_upstream_modules(module) for module in graph.modules}
    return [
        (importer, imported)
        for importer in graph.modules
        for imported in graph.find_modules_directly_imported_by(importer)
        if package(importer) != package(imported) and importer in reached[imported]
    ]


def test_no_import_circle_crosses_a_package():
    assert circles_across_packages(imports()) == []


@pytest.mark.parametrize(
    ("importer", "imported"), [("config.configuration", "registry"), ("engines.base", "wiring")]
)
def test_a_planted_circle_is_found(importer, imported):
    graph, planted = imports(), (f"quorumshift.{importer}", f"quorumshift.{imported}")
    graph.add_import(importer=planted[0], imported=planted[1])
    assert planted in circles_across_packages(graph)
