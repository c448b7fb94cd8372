"""Reads a few facts from an etcd snapshot, without downloading the whole file.

A snapshot is a bbolt database, which is a B+ tree of buckets (``internal/common/page.go`` and
``meta.go`` in etcd-io/bbolt). From 3.6 on, etcd stores its version in the ``meta`` bucket, and
refuses to open the data of a newer minor version (``server/storage/schema/schema.go``).
"""

import struct
from collections.abc import Callable

from quorumshift.domain.version_numbers import parse_version

_FILE_HEADER = struct.Struct("<16xI4xI4xQ")
"""The magic number, the page size and the root page's ID."""
_PAGE_HEADER = struct.Struct("<8xHHI")
"""The flags, the number of elements and the number of overflow pages."""
_BRANCH_ELEMENT = struct.Struct("<IIQ")
"""The key's offset from the element, the key's size and the child page's ID."""
_LEAF_ELEMENT = struct.Struct("<4xIII")
"""The key's offset from the element, the key's size and the value's size."""
_BUCKET_HEADER = struct.Struct("<Q8x")
"""The root page's ID, or 0 if the bucket's only page follows this header."""
_MAGIC = 0xED0CDAED
_BRANCH_FLAG = 1
_MAX_DEPTH = 4
_MAX_PAGE_BYTES = 1 << 20
"""These two limits are far above what etcd writes, and only stop a walk through a damaged file."""


def read_storage_version(read: Callable[[int, int], bytes]) -> tuple[int, ...]:
    """Return the snapshot's major and minor version. ``read`` takes an offset and a size.

    The result is empty if etcd 3.5 saved the snapshot, or if the file isn't an etcd database.
    """
    version = _read_value(read, b"meta", b"storageVersion")
    return parse_version(version.decode(errors="replace"))[:2]


def has_authentication(read: Callable[[int, int], bytes]) -> bool:
    """Whether a cluster that is restored from the snapshot requires a login."""
    return _read_value(read, b"auth", b"authEnabled") == b"\1"


def read_compacted_revision(read: Callable[[int, int], bytes]) -> int:
    """Return the revision of the last compaction, or 0. A restore that raises the revision counts
    as one."""
    return int.from_bytes(_read_value(read, b"meta", b"scheduledCompactRev")[:8])


def _read_value(read: Callable[[int, int], bytes], bucket_name: bytes, key: bytes) -> bytes:
    """Return a key's value, or no bytes if it's missing or the file isn't an etcd database."""

    def read_page(page_id: int) -> bytes:
        page = read(page_id * page_size, min(page_size, _MAX_PAGE_BYTES))
        if overflow := _PAGE_HEADER.unpack_from(page)[2]:
            return read(page_id * page_size, min((1 + overflow) * page_size, _MAX_PAGE_BYTES))
        return page

    try:
        magic, page_size, root_id = _FILE_HEADER.unpack(read(0, _FILE_HEADER.size))
        if magic != _MAGIC:
            return b""
        bucket = _find_value(read_page(root_id), bucket_name, read_page)
        (bucket_root_id,) = _BUCKET_HEADER.unpack_from(bucket)
        root = read_page(bucket_root_id) if bucket_root_id else bucket[_BUCKET_HEADER.size :]
        return _find_value(root, key, read_page)
    except struct.error:
        return b""


def _find_value(page: bytes, key: bytes, read_page: Callable[[int], bytes]) -> bytes:
    """Return the key's value in the tree below ``page``, or no bytes if the key isn't there."""
    for _ in range(_MAX_DEPTH):
        flags, count, _overflow = _PAGE_HEADER.unpack_from(page)
        element = _BRANCH_ELEMENT if flags & _BRANCH_FLAG else _LEAF_ELEMENT
        child_id = 0
        for index in range(count):
            position = _PAGE_HEADER.size + index * element.size
            offset, key_size, child_or_size = element.unpack_from(page, position)
            key_end = position + offset + key_size
            element_key = page[position + offset : key_end]
            if element is _LEAF_ELEMENT and element_key == key:
                return page[key_end : key_end + child_or_size]
            if element is _BRANCH_ELEMENT and element_key <= key:
                child_id = child_or_size
        if not child_id:
            break
        page = read_page(child_id)
    return b""
