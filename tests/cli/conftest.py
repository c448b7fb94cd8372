"""Provides the ``world`` fixture: a simulated service with three blue voters and no deployment."""

from tests.tasks.conftest import world as world
