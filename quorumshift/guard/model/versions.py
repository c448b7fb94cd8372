"""Says what a version is: a revision, the digest of each container, and the service's setup.

A revision alone is none. ECS resolves its tags anew for each deployment, so the same revision may
run another image, and a copy of it may run the same (ECS Developer Guide, "Container image
resolution"). A tag's digest is unknown until a task has pulled it. So two versions may be neither
:meth:`Version.is_same` nor :meth:`Version.differs`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from quorumshift.domain.serialization import KeepsUnknownKeys

_NUMBERED = re.compile(r"(?:.*/)?([^/:]+):v?(\d+)\.(\d+)(?:\.(\d+))?")
MAJOR, MINOR, PATCH = 1, 2, 3
"""How many numbers of a release are compared."""


@dataclass(frozen=True, slots=True)
class Image(KeepsUnknownKeys):
    """What one container runs."""

    container: str
    name: str
    """As the team's revision names it, also if a copy of ours has pinned it."""
    digest: str = ""
    """Empty: no task has pulled it yet."""
    pinned: bool = False
    """The revision is a copy of ours, which names the digest in place of the team's tag."""

    def differs(self, other: Image) -> bool:
        """Whether it is known to be another image."""
        known = self.digest and other.digest
        return self.digest != other.digest if known else self.name != other.name


@dataclass(frozen=True, slots=True)
class Version(KeepsUnknownKeys):
    """What one service runs."""

    revision: str
    """Its ARN."""
    images: tuple[Image, ...] = ()
    """That of the deployed container first."""
    settings: str = ""
    """A fingerprint of the revision without its images. Empty: it was not read."""
    deployment: str = ""
    """The id of ECS's deployment that runs it."""
    keeps_data: bool = False
    """It writes to a volume that outlives the task."""
    setup: str = ""
    """A fingerprint of the service's own settings; see ``setups``. Empty: they are not known."""
    setup_hashes: str = ""
    """One hash per setting; see ``setups.hashes``. Releases up to 0.5.0 didn't store these."""

    @property
    def is_complete(self) -> bool:
        """Whether every digest is known."""
        return bool(self.settings) and all(image.digest for image in self.images)

    @property
    def is_pinned(self) -> bool:
        """Whether a tag of the team's was replaced by a digest."""
        return any(image.pinned for image in self.images)

    @property
    def digest_of_tag(self) -> str:
        """The deployed container's digest, if the revision names a tag."""
        main = self.images[0] if self.images else None
        return main.digest if main and not (main.pinned or "@" in main.name) else ""

    @property
    def by_names(self) -> Version:
        """The version that its revision would run with the team's tags, wherever they point."""
        images = (replace(image, digest="") if image.pinned else image for image in self.images)
        return replace(self, images=tuple(images))

    def differs(self, other: Version) -> bool:
        """Whether it is known to be another version. A revision never changes, although a newer
        botocore may describe it with more fields."""
        if self.setup_differs(other):
            return True
        if not (self.settings and other.settings):
            return self.revision != other.revision
        is_edited = self.revision != other.revision and self.settings != other.settings
        return is_edited or not self.has_images_of(other)

    def setup_differs(self, other: Version) -> bool:
        """Whether the service's own settings are known to be others."""
        comparable = self.setup and other.setup and self.deployment != other.deployment
        return bool(comparable) and self.setup != other.setup

    def setup_changes(self, before: Version) -> list[str]:
        """Identify the service settings that have changed, with their new values. Unchanged ones
        are left out, because each node's service usually has its own subnet and DNS name."""
        if not before.setup_differs(self):
            return []
        if not (before.setup_hashes and self.setup_hashes):
            return [self.setup]
        pairs = zip(before.setup_hashes.split(","), self.setup_hashes.split(","), strict=False)
        return [",".join("unchanged" if old == new else new for old, new in pairs)]

    def has_images_of(self, other: Version) -> bool:
        """Whether none of its images is known to be another."""
        return not any(
            ours.differs(theirs) for ours, theirs in zip(self.images, other.images, strict=False)
        )

    def is_same(self, other: Version) -> bool:
        """Whether it is known to be the same version."""
        one_deployment = bool(self.deployment) and self.deployment == other.deployment
        known = one_deployment or (self.is_complete and other.is_complete)
        return known and not self.differs(other)

    @property
    def key_of_images(self) -> str:
        """Is equal for services that run the same images, whatever their settings are."""
        return fingerprint(*sorted(image.digest or image.name for image in self.images))


Versions = Mapping[str, Version]
"""The version of a whole cluster, by service."""


def differ(versions: Versions, others: Versions) -> bool:
    """Whether a service that both have is known to run another version."""
    return any(
        version.differs(others[name]) for name, version in versions.items() if name in others
    )


def fingerprint(*texts: str) -> str:
    """Return sixteen hex digits that depend on all texts."""
    import hashlib  # only here: it loads OpenSSL, which is slow

    return hashlib.sha256("\n".join(texts).encode()).hexdigest()[:16]


class IrreversibleUpgrades(NamedTuple):
    """The upgrades of a server that its makers do not let anybody undo."""

    images: tuple[str, ...]
    """The last parts of the names of the images whose tags are the server's releases."""
    numbers: int
    """``MAJOR`` to ``PATCH``: an upgrade counts if it raises one of so many numbers."""
    at_first_start: bool
    """A node converts its volume when it starts. Otherwise the way back is open until the last old
    node has left."""
    external_data: bool = False
    """The data is in an external database, so even a node without a volume converts it."""

    def covers(self, old: Version, new: Version) -> bool:
        """Whether ``new`` is such an upgrade of ``old``."""
        before = self._release(old)
        after = self._release(new)
        return bool(before and after) and after[: self.numbers] > before[: self.numbers]

    def _release(self, version: Version) -> tuple[int, ...]:
        """Return the numbers of the server's release, from an image's tag; empty: unknown."""
        for image in version.images:
            if (match := _NUMBERED.match(image.name)) and match[1] in self.images:
                return tuple(int(number or 0) for number in match.groups()[1:])
        return ()
