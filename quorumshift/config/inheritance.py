"""Reads a configuration file, and merges it with the *base file* that its ``extends`` key names.

Tables are merged key by key, and any other value replaces the base file's. So does ``format``,
which selects the defaults. ``reading`` turns the merged tables into a ``Configuration``.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path, PureWindowsPath
from typing import Any

from quorumshift.config.schema import ConfigSource
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.releases import FORMAT, VERSION
from quorumshift.files import MAX_FILE_BYTES, BadFile, NoSuchFile, parse_toml, read_bytes

EXTENDS_KEY = "extends"
FORMAT_KEY = "format"


@dataclass(frozen=True, slots=True)
class ConfigFile:
    """The contents of a configuration file, merged with those of its base file, if it has one."""

    tables: dict[str, Any]
    """The parsed TOML, without the ``format`` and ``extends`` keys."""
    source: ConfigSource

    @property
    def texts(self) -> dict[Path, str]:
        """The text of the file, and then of its base file, by path."""
        sources = filter(None, (self.source, self.source.base))
        return {Path(source.path): source.text for source in sources}


def read_config_file(path: Path) -> ConfigFile:
    """Read a file and any base file, without checking their tables. Raises
    ``InvalidConfiguration``."""
    try:
        content = read_bytes(path)
    except NoSuchFile as error:
        raise InvalidConfiguration(f"{error}. Run `quorumshift init` to create one") from None
    except BadFile as error:
        raise InvalidConfiguration(str(error)) from None
    file = _parse(content, path)
    if EXTENDS_KEY not in file.tables:
        return file
    base = _read_base(file, len(content))
    if isinstance(service := base.tables.get("service"), dict):
        service.pop("id", None)  # a file that extends another describes another service
    own_tables = {name: value for name, value in file.tables.items() if name != EXTENDS_KEY}
    source = replace(
        file.source,
        # ``extends`` came after format 2, so the defaults of the first two formats never apply.
        # They would turn off HTTPS just because someone left ``format`` out of a three-line file.
        has_format=True,
        format=file.source.format or base.source.format,
        base=base.source,
        inherited=dict(_list_inherited(base.tables, own_tables)),
    )
    return ConfigFile(_merge(base.tables, own_tables), source)


def take_format(tables: dict[str, Any], source: ConfigSource) -> int | None:
    """Remove the ``format`` key from ``tables``, and return its value, if it has one.

    Raises ``InvalidConfiguration`` for a newer format, before any of its keys can be reported as
    unknown.
    """
    found: int | None = tables.pop(FORMAT_KEY, None)
    if found is not None and (type(found) is not int or found < 1):
        source.refuse(FORMAT_KEY, f"must be a positive integer. Set {FORMAT_KEY} = {FORMAT}")
    if found is not None and found > FORMAT:
        source.refuse(
            FORMAT_KEY,
            f"is {found}, but quorumshift {VERSION} only supports formats up to {FORMAT}. Upgrade "
            "quorumshift to use this file",
        )
    return found


def resolve_path(folder: Path, value: str) -> Path:
    """Return the path that ``value`` means in a configuration file in ``folder``. It may have
    either kind of slash."""
    return folder / os.path.expanduser(PureWindowsPath(value).as_posix())


def find_folder_with(name: str, path: Path) -> Path:
    """Return the folder of the configuration file at ``path``, or that of its base file if only
    that one contains a file with this ``name``. Raises ``InvalidConfiguration``."""
    folders = (file.parent for file in read_config_file(path).texts)
    return next((folder for folder in folders if (folder / name).exists()), path.parent)


def _parse(content: bytes, path: Path) -> ConfigFile:
    """Parse one file, and leave its ``extends`` key in the tables."""
    try:
        text, tables = parse_toml(content, path)
    except BadFile as error:
        raise InvalidConfiguration(str(error)) from None
    source = ConfigSource(str(path), text, has_format=FORMAT_KEY in tables)
    source = replace(source, format=take_format(tables, source))
    for name, table in tables.items():
        if isinstance(table, dict) and EXTENDS_KEY in table:
            source.refuse(
                f"{name}.{EXTENDS_KEY}",
                f"is not a known key. Move {EXTENDS_KEY} to the top of the file, above all tables",
            )
    return ConfigFile(tables, source)


def _read_base(file: ConfigFile, file_bytes: int) -> ConfigFile:
    """Read the file that ``file`` extends. ``file_bytes`` counts towards the size limit."""
    source, path = file.source, _find_base(file)
    if _is_same_file(path, source.path):
        source.refuse(EXTENDS_KEY, "points to this file itself. Set it to another file's path")
    try:
        content = read_bytes(path)
    except NoSuchFile:
        source.refuse(
            EXTENDS_KEY,
            f"points to {path}, which doesn't exist. A relative path starts from the folder of the "
            "file that contains it",
        )
    except BadFile as error:
        source.refuse(EXTENDS_KEY, f"points to {path}, which {error.located}")
    if (total := file_bytes + len(content)) > MAX_FILE_BYTES:
        source.refuse(
            EXTENDS_KEY,
            f"points to {path}, and the two files are too large together: they have {total:,} "
            f"bytes, and the limit is 1 MiB ({MAX_FILE_BYTES:,} bytes)",
        )
    base = _parse(content, path)
    if EXTENDS_KEY in base.tables:
        if _is_same_file(_find_base(base), source.path):
            problem = f"creates a cycle, because {source.path} extends this file"
            base.source.refuse(EXTENDS_KEY, f"{problem}. Remove {EXTENDS_KEY} from one of them")
        base.source.refuse(
            EXTENDS_KEY,
            f"is not allowed here, because {source.path} extends this file, and only one level is "
            f"supported. Make {source.path} extend a file that has no {EXTENDS_KEY} key",
        )
    return base


def _find_base(file: ConfigFile) -> Path:
    """Return the path in a file's ``extends`` key."""
    value = file.tables[EXTENDS_KEY]
    name = value.strip().strip("\u200b\ufeff") if isinstance(value, str) else ""
    if not name or "\0" in name:
        file.source.refuse(
            EXTENDS_KEY, f'must be the path of one file, as in {EXTENDS_KEY} = "base.toml"'
        )
    path = Path(file.source.path)
    # If quorumshift.toml is a link to environments/staging.toml, the latter contains the path.
    return resolve_path((path.resolve() if path.is_symlink() else path).parent, name)


def _is_same_file(path: Path, other: str) -> bool:
    return os.path.realpath(path) == os.path.realpath(other)


def _merge(base: Mapping[str, Any], own: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two tables. A key keeps its position in ``base``, because the templates list entries
    such as environment variables in the file's order."""
    merged = dict(base)
    for name, value in own.items():
        are_tables = isinstance(value, dict) and isinstance(base.get(name), dict)
        merged[name] = _merge(base[name], value) if are_tables else value
    return merged


def _list_inherited(
    base: Mapping[str, Any], own: Mapping[str, Any], prefix: str = ""
) -> Iterator[tuple[str, bool]]:
    """Yield the key paths that ``_merge`` visits, and whether only ``base`` has each one."""
    for name in {**base, **own}:
        yield prefix + name, name not in own
        if isinstance(own.get(name), dict) and isinstance(base.get(name), dict):
            yield from _list_inherited(base[name], own[name], f"{prefix}{name}.")
