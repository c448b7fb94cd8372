"""Bundles the rehearsal package and the simulated AWS (awsstage) into quorumshift's wheel.

If the ``rehearsal`` extra depended on those packages instead, an installer would look for them on
PyPI, where anyone could publish a package with the same name.

The copies are stored inside the ``quorumshift`` package, so their files don't conflict with the
standalone wheels. A ``.pth`` file appends their directory to ``sys.path``, so the standalone wheels
take precedence if they are installed too.
"""

import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

BUNDLE_DIR = "quorumshift/_bundle/packages"


class Hook(BuildHookInterface):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if version == "standard":  # an editable install imports the packages from the checkout
            self._refuse_stale_workflows()
            build_data["force_include"] |= {
                "packages/awsstage/awsstage": f"{BUNDLE_DIR}/awsstage",
                "packages/rehearsal/quorumshift_rehearsal": f"{BUNDLE_DIR}/quorumshift_rehearsal",
                "scripts/quorumshift.pth": "quorumshift.pth",
            }

    def _refuse_stale_workflows(self) -> None:
        """Fail the build if the rendered state machines are out of date.

        The wheel omits their Python definitions, so this can't be checked after installation.
        """
        sys.path.insert(0, self.root)
        from quorumshift.install.rendered_workflows import refuse_stale_workflows

        root = Path(self.root)
        for golden in (root / "workflows/golden", *root.glob("packages/*/*/workflows/golden")):
            refuse_stale_workflows(golden, root)
