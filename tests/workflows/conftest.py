"""Fixtures that these tests share with those of the handlers."""

from tests.tasks.conftest import world as world
