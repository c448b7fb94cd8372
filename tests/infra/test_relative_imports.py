"""Tests that ``infra`` can be loaded under another name, as ``quorumshift._infra`` does.

In a team's CDK app, the names ``infra``, ``tasks`` and ``workflows`` may be the team's packages.
"""

import ast
import re

import pytest

from tests.source_files import ROOT, list_product_modules

TOP_LEVEL_NAME = re.compile(r"(infra|tasks|workflows)\b")


def list_top_level_imports(source):
    """Return the names that ``source`` imports from one of the three top-level packages."""
    names, tree = [], ast.parse(source)
    for statement in tree.body:
        match statement:
            case ast.If(test=ast.Name("TYPE_CHECKING")):  # never runs, but its `else` does
                statement.body = []
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and not node.level:
            names.append(node.module)
        elif isinstance(node, ast.Call) and "import_module" in (
            getattr(node.func, "id", ""),
            getattr(node.func, "attr", ""),
        ):
            names.append(ast.unparse(node.args[0]).removeprefix("f").strip("'\""))
    return list(filter(TOP_LEVEL_NAME.match, names))


def test_infra_imports_nothing_by_a_name_that_a_teams_app_may_use():
    files = list_product_modules("infra", "quorumshift_guard.infra").values()
    imports = [
        f"{file.relative_to(ROOT)}: {name}"
        for file in files
        for name in list_top_level_imports(file.read_text(encoding="utf-8"))
    ]
    assert imports == []


@pytest.mark.parametrize(
    "planted",
    [
        "from infra.network import Vpc",
        "from infra import terraform",
        "import tasks.wiring",
        "if TYPE_CHECKING:\n    pass\nelse:\n    import infra",
        "def render():\n    from workflows import deploy",
        "import_module(f'infra.engines.{engine}')",
        "importlib.import_module('workflows')",
    ],
)
def test_scanner_detects_a_planted_top_level_import(planted):
    assert list_top_level_imports(planted)
