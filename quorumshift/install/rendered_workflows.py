"""Refuses to deploy rendered state machines that are older than their Python definitions.

The stacks are built from the JSON in ``workflows/golden/``, or the guard's folder of that name.
Rendering it again would need the Step Functions SDK, which is slow to import and which only
contributors install. So ``make golden`` records a checksum of each file that it read or wrote, and
synthesis only compares the checksums.
"""

from pathlib import Path

from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.text import and_list
from quorumshift.install.workflow_checksums import CHECKSUMS, list_changed_files


def refuse_stale_workflows(golden: Path, root: Path) -> None:
    """Raise ``InvalidConfiguration`` unless the JSON in ``golden`` was rendered from the current
    Python definitions under ``root``. An installed package has only the JSON, so it always passes.
    """
    if not any((root / "workflows").glob("*.py")):
        return
    if changed := list_changed_files(root, golden / CHECKSUMS):
        raise InvalidConfiguration(
            f"the state machines in workflows/golden are out of date: {and_list(changed)} changed "
            f"after they were rendered. Run `make golden` in {root}"
        )
