"""Records the checksums of this release's Go and Rust packages, for ``raft vendor``.

python -m tests.releases.packages
"""

import json

from quorumshift.adopt.vendoring import RELEASED, compute_checksum
from quorumshift.doctor.package_copies import LANGUAGES, Copy, get_shipped, read_sources
from quorumshift.domain.releases import VERSION


def list_checksums(copy: Copy) -> dict[str, str]:
    return {name: compute_checksum(content) for name, content in read_sources(copy).items()}


def main() -> None:
    releases = json.loads(RELEASED.read_text())
    releases[VERSION] = {language: list_checksums(get_shipped(language)) for language in LANGUAGES}
    RELEASED.write_text(f"{json.dumps(releases, indent=2)}\n")


if __name__ == "__main__":
    main()
