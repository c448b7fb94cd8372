"""Shares two of botocore's lookups between the sessions of a process. No result changes."""

import functools
from typing import Any

import botocore.hooks
import botocore.loaders
import botocore.utils

from awsstage.core.patching import patch_moto


@functools.cache
def share_lookups() -> None:
    """Patch botocore, once for the whole process and those that it forks."""
    _share_service_lists()
    _share_event_aliases()


def _share_service_lists() -> None:
    """Each loader lists over 400 folders before it loads a model, and moto creates a loader for
    every model."""
    known: dict[tuple[str, ...], list[str]] = {}

    def list_available_services(self: Any, type_name: str) -> list[str]:
        key = (type_name, *self.search_paths)
        if key not in known:
            known[key] = original(self, type_name)
        return list(known[key])

    original = patch_moto(
        botocore.loaders.Loader,
        "list_available_services",
        list_available_services,
        "self args kwargs",
    )


def _share_event_aliases() -> None:
    """Each session and client compares every new event name with a hundred former service names."""
    known: dict[str, str] = {}

    def initialize(self: Any, event_emitter: Any, event_aliases: Any = None) -> None:
        original(self, event_emitter, event_aliases)
        if self._event_aliases == botocore.utils.EVENT_ALIASES:
            self._alias_name_cache = known

    original = patch_moto(
        botocore.hooks.EventAliaser, "__init__", initialize, "self event_emitter event_aliases"
    )
