"""Tests that code specific to one server type or engine stays in that server's or engine's package.

Other code must not import such a package or compare a value with its name. To ask for the mode, it
uses ``is_blue_green``. Import cycles must not span packages.
"""

import ast
import re

import grimp
import pytest

from quorumshift import registry
from tests.source_files import HAS_GUARD, list_product_modules, search_source_files
from tests.suites import WHOLE_PRODUCT_FOLDERS

pytestmark = pytest.mark.extended

PLUGIN_PACKAGES = {**registry.SERVERS, **registry.ENGINES}
SELECTORS = {"dialect", "engine", "server", "server_kind", "kind"}
"""Names of variables and attributes that hold a server type, an engine, or the name of either."""
AMBIGUOUS = {"http", "ecs"}
"""Names that are also a URL scheme or an AWS service. They count only next to a selector."""
GUARD_SUBPACKAGES = (["cli"], ["engine"], ["infra"], ["report"], ["servers"], ["tasks"])
"""The guard's other modules form its control loop and its storage, which count as one package."""
PRESET_MODULES = ("quorumshift.doctor.preset_", "quorumshift_guard.servers.declared.upgrades")
"""In these modules, "kafka" names the preset, and not the server kind."""


def find_plugin_references(source, module):
    """Yield each location where a module imports or names another package's server or engine."""
    foreign = {
        name: package
        for name, package in PLUGIN_PACKAGES.items()
        if not f"{module}.".startswith((f"{package}.", f"infra.engines.{name}."))
    }
    if module.startswith("quorumshift_guard"):  # all of it belongs to this engine
        foreign.pop("rolling", None)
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
            imported = [f"{node.module}.{alias.name}" for alias in node.names]
        elif isinstance(node, ast.Import):
            imported = [alias.name for alias in node.names]
        elif isinstance(node, ast.Compare):
            compared = list(ast.walk(node))
        elif isinstance(node, ast.Match):
            patterns = (case.pattern for case in node.cases)
            compared = [part for root in (node.subject, *patterns) for part in ast.walk(root)]
        elif isinstance(node, ast.Dict):
            compared = node.keys
        identifiers = {
            getattr(part, "id", None) or getattr(part, "attr", None) for part in compared
        }
        literals = {part.value for part in compared if isinstance(part, ast.Constant)}
        names = (literals | {constants.get(word) for word in identifiers}) & foreign.keys()
        if module.startswith(PRESET_MODULES):
            names -= {"kafka"}
        if names - (set() if identifiers & SELECTORS else AMBIGUOUS) or any(
            f"{name}.".startswith(f"{package}.")
            for name in imported
            for package in foreign.values()
        ):
            yield f"{module}:{node.lineno}"


def scan_source(find):
    return [
        location
        for module, file in list_product_modules().items()
        if module != "quorumshift.config.choices"
        if module != "quorumshift.config.migration"  # old formats name their engines
        for location in find(file.read_text(), module)
    ]


def test_servers_and_engines_are_not_referenced_outside_their_packages():
    assert scan_source(find_plugin_references) == []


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
def test_scanner_detects_a_planted_server_or_engine_reference(planted):
    assert list(find_plugin_references(planted, "quorumshift.cli.main"))


def test_only_the_tests_of_the_whole_product_import_the_guard():
    """The others must run if ``packages/guard`` is deleted (see ``tests/guard_harness.py``)."""
    importers = {
        file
        for file, line in search_source_files("guard_tests", "quorumshift_guard")
        if file.startswith("tests/") and not file.startswith(WHOLE_PRODUCT_FOLDERS)
        if re.match(r"\s*(from|import) (guard_tests|quorumshift_guard)\b", line)
    }
    assert importers == set()


def build_import_graph():
    """Include imports for type annotations, which the import contracts leave out."""
    return grimp.build_graph("quorumshift", *(["quorumshift_guard"] * HAS_GUARD), cache_dir=None)


def find_cross_package_cycles(graph):
    def package(module):
        parts = module.split(".")
        if parts[0] == "quorumshift_guard" and parts[1:2] not in GUARD_SUBPACKAGES:
            return parts[:1]
        return parts[: 3 if parts[1:2] in (["engines"], ["servers"]) else 2]

    reached = {module: graph.find_upstream_modules(module) for module in graph.modules}
    return [
        (importer, imported)
        for importer in graph.modules
        for imported in graph.find_modules_directly_imported_by(importer)
        if package(importer) != package(imported) and importer in reached[imported]
    ]


def test_no_import_cycle_spans_packages():
    assert find_cross_package_cycles(build_import_graph()) == []


@pytest.mark.parametrize(
    ("importer", "imported"), [("config.configuration", "registry"), ("engines.base", "wiring")]
)
def test_scanner_detects_a_planted_import_cycle(importer, imported):
    graph, planted = build_import_graph(), (f"quorumshift.{importer}", f"quorumshift.{imported}")
    graph.add_import(importer=planted[0], imported=planted[1])
    assert planted in find_cross_package_cycles(graph)
