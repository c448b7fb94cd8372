"""The guard's part of the screens. ``quorumshift.report`` has the models and the renderers."""

from typing import TYPE_CHECKING

if TYPE_CHECKING:  # the registry loads these modules by name, so check their interfaces here
    from quorumshift.report.read.modes import Forecaster, StatusReader
    from quorumshift.report.read.rolling import RollingReader
    from quorumshift_guard.report import execution, forecast, observer, status

    _STATUS_READERS: tuple[StatusReader, ...] = (status, observer)
    _FORECASTER: Forecaster = forecast
    _ROLLING_READER: RollingReader = execution
