"""Defines a version: a revision, each container's image digest, and the service's own settings.

A revision alone isn't enough. ECS resolves image tags for each deployment, so one revision may run
different images, and two revisions may run the same ones (ECS Developer Guide, "Container image
resolution"). A tag's digest is unknown until a task has pulled it, so :meth:`Version.is_same` and
:meth:`Version.differs` can both be false.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from quorumshift.domain.serialization import KeepsUnknownKeys, stored_as


@dataclass(frozen=True, slots=True)
class Image(KeepsUnknownKeys):
    """What one container runs."""

    container: str
    name: str
    """The image reference in the team's revision, even if the guard has since pinned it."""
    digest: str = ""
    """Empty until a task has pulled the image."""
    pinned: bool = False
    """Whether the revision is the guard's copy, which has the digest instead of the team's tag."""

    def differs(self, other: Image) -> bool:
        """Whether the images differ: by digest if both digests are known, and otherwise by name."""
        has_both_digests = self.digest and other.digest
        return self.digest != other.digest if has_both_digests else self.name != other.name


@dataclass(frozen=True, slots=True)
class Version(KeepsUnknownKeys):
    """What one service runs."""

    revision: str
    """The task definition's ARN."""
    images: tuple[Image, ...] = ()
    """Each container's image, with the main container's first."""
    settings: str = ""
    """A fingerprint of the revision without its images, or empty if the revision wasn't read."""
    deployment: str = ""
    """The ID of the ECS deployment that runs this version."""
    keeps_data: bool = False
    """Whether the task writes to a volume that outlives it."""
    setup_fingerprint: str = field(default="", metadata=stored_as("setup"))
    """A fingerprint of the service's own settings (``service_settings``), or empty if unknown."""
    setup_hashes: str = ""
    """Comma-separated hashes, one per service setting. Releases up to 0.5.0 didn't store these."""

    @property
    def is_complete(self) -> bool:
        """Whether the revision has been read, and every digest is known."""
        return bool(self.settings) and all(image.digest for image in self.images)

    @property
    def image_names(self) -> list[str]:
        """The image references in the team's revision."""
        return [image.name for image in self.images]

    @property
    def is_pinned(self) -> bool:
        """Whether the guard has replaced any image tag with a digest."""
        return any(image.pinned for image in self.images)

    @property
    def digest_of_tag(self) -> str:
        """The main container's digest if the revision refers to it by tag, or an empty string."""
        main = self.images[0] if self.images else None
        return main.digest if main and not (main.pinned or "@" in main.name) else ""

    @property
    def without_pinned_digests(self) -> Version:
        """A copy in which pinned images compare by their original tags, wherever those now
        point."""
        images = (replace(image, digest="") if image.pinned else image for image in self.images)
        return replace(self, images=tuple(images))

    def differs(self, other: Version) -> bool:
        """Whether the two versions are known to differ. One revision's fingerprints aren't
        compared: a revision never changes, but a newer botocore may describe it with more fields.
        """
        if self.setup_differs(other):
            return True
        if not (self.settings and other.settings):  # a revision wasn't read, so compare the ARNs
            return self.revision != other.revision
        is_edited = self.revision != other.revision and self.settings != other.settings
        return is_edited or not self.has_images_of(other)

    def setup_differs(self, other: Version) -> bool:
        """Whether the service settings are known to differ. Within one deployment, they can't."""
        comparable = (
            self.setup_fingerprint
            and other.setup_fingerprint
            and self.deployment != other.deployment
        )
        return bool(comparable) and self.setup_fingerprint != other.setup_fingerprint

    def setup_changes(self, before: Version) -> list[str]:
        """Identify the service settings that have changed, with their new values. Unchanged ones
        are left out, because each node's service usually has its own subnet and DNS name."""
        if not before.setup_differs(self):
            return []
        if not (before.setup_hashes and self.setup_hashes):
            # An older release stored no hash per setting, so treat all of them as changed.
            return [self.setup_fingerprint]
        pairs = zip(before.setup_hashes.split(","), self.setup_hashes.split(","), strict=False)
        return [",".join("unchanged" if old == new else new for old, new in pairs)]

    def has_images_of(self, other: Version) -> bool:
        """Whether no image is known to differ from its counterpart in ``other``."""
        return not any(
            image.differs(other_image)
            for image, other_image in zip(self.images, other.images, strict=False)
        )

    def is_same(self, other: Version) -> bool:
        """Whether the two versions are known to be the same."""
        is_same_deployment = bool(self.deployment) and self.deployment == other.deployment
        is_comparable = is_same_deployment or (self.is_complete and other.is_complete)
        return is_comparable and not self.differs(other)

    @property
    def images_fingerprint(self) -> str:
        """A hash that's equal for versions with the same images, whatever their settings are."""
        return fingerprint(*sorted(image.digest or image.name for image in self.images))


Versions = Mapping[str, Version]
"""The version of a whole cluster, by service."""


def versions_differ(versions: Versions, others: Versions) -> bool:
    """Whether any service that's in both mappings is known to have different versions in them."""
    return any(
        version.differs(others[name]) for name, version in versions.items() if name in others
    )


def fingerprint(*texts: str) -> str:
    """Hash the texts to sixteen hex digits."""
    import hashlib  # only here: it loads OpenSSL, which is slow

    return hashlib.sha256("\n".join(texts).encode()).hexdigest()[:16]
