"""Unmodified servers from the PATH. Each has a module of its kind's or preset's name, which defines
``SERVER``, a subclass of ``base.StockServer``."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING

from quorumshift import starter

if TYPE_CHECKING:
    from quorumshift_rehearsal.stock.base import StockServer

NAMES = tuple(
    one for one in starter.list_servers() if Path(__file__).with_name(f"{one}.py").exists()
)


def stock_server(name: str) -> StockServer:
    """Return the server of that name."""
    return import_module(f"{__name__}.{name}").SERVER
