"""Facts claim nothing that was not seen, and show no variable."""

from __future__ import annotations

from quorumshift.doctor.diagnose import Facts
from tests.domain.doctor.fit_account import fit
from tests.domain.doctor.spoilt import container


def test_the_values_of_variables_are_in_no_text() -> None:
    definition = container(environment={"DB_PASS": "hunter2"})["definition"].there
    assert definition.short in repr(definition)
    assert "hunter2" not in repr(definition)


def test_what_was_not_looked_for_is_not_there() -> None:
    assert Facts().identity.absent
    primary = fit().service.there.primary
    assert primary is not None
    assert primary.on_demand_base == 0
