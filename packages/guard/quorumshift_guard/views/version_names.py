"""Names the old and new versions of a rolling deployment by what differs between them."""

from collections.abc import Iterable

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.rollback import (
    VersionNames,
    name_versions_by_revision,
    requested_image,
    short_image,
)
from quorumshift.domain.text import and_list
from quorumshift_guard.model.payload_compaction import unpack_last_cache
from quorumshift_guard.model.versions import Image, Version, versions_differ

_MAX_LISTED_IMAGES = 3


def version_names(state: DeployState) -> VersionNames:
    """Name a deployment's old and new versions by the images that changed.

    If none did, the new version is called a configuration change or a redeployment. Revisions are
    the fallback, because releases up to 0.3.0 stored no images.
    """
    try:
        cache = unpack_last_cache(state.data)
    except AttributeError, KeyError, TypeError, ValueError:  # truncated, or an unknown format
        cache = None
    if cache is None or not any(version.images for version in cache.record.versions.values()):
        return name_versions_by_revision(state)
    # The record's ``versions`` are the old ones, and its ``target_versions`` are the new ones.
    record = cache.record
    changes = (
        _find_changed_image(record.get_good_version(name), new)
        for name, new in record.target_versions.items()
    )
    if pairs := [pair for pair in changes if pair]:
        old, new = map(_format_image_list, zip(*pairs, strict=True))
        # The new revision has only a digest. Prefer the requested tag, unless it's the old one too.
        if new == short_image(state.revision.image) and requested_image(state) != old:
            new = requested_image(state)
    else:
        images = (image for version in record.versions.values() for image in version.images[:1])
        old = _format_image_list(short_image(image.name) for image in images)
        is_edited = versions_differ(record.target_versions, record.versions)
        new = "a configuration change" if is_edited else "a redeployment"
    if record.not_reverted:
        old += ", except for some service settings"
    is_known = record.target_versions and all(
        version.images for version in record.target_versions.values()
    )
    # If the new images are unknown, the name defaults to "the new version".
    return VersionNames(old, new) if pairs or is_known else VersionNames(old)


def _find_changed_image(good: Version, target: Version) -> tuple[str, str] | None:
    """Return the old and new image names of the first container whose image changed."""
    old_images = {image.container: image for image in good.images}
    for new in target.images:
        if (old := old_images.get(new.container)) and old.differs(new):
            return _shorten_image_name(old, new), _shorten_image_name(new, old)
    return None


def _shorten_image_name(image: Image, other: Image) -> str:
    """Return the shortest name that distinguishes an image from the other one."""
    if image.name == other.name:  # the tag has moved
        return short_image(f"{image.name}@{image.digest}")
    name = short_image(image.name)
    return image.name if name == short_image(other.name) else name


def _format_image_list(names: Iterable[str]) -> str:
    distinct = sorted(set(names))
    return and_list(
        distinct if len(distinct) <= _MAX_LISTED_IMAGES else [distinct[0], "other images"]
    )
