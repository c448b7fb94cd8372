"""What ``quorumshift list`` finds in a region."""

from dataclasses import dataclass

OBSERVING = "observing"
NO_EXECUTIONS = "none"


@dataclass(frozen=True, slots=True)
class GuardRow:
    """One guard.

    ``guard``: its name, for ``--name``.
    ``cluster``: the ECS cluster.
    ``services``: the ECS services that run its nodes.
    ``release``: the version of quorumshift that is installed.
    ``quorum``: whether the cluster has one; ``None``: that is not known.
    ``healthy``: how many voters are healthy, or how many declared nodes are ready.
    ``nodes``: how many there should be.
    ``phase``: ``idle``, ``deploying``, ``rolling back``, ``held``, ``paused`` or ``unlocked``;
    ``observing``: nothing is guarded; empty: unknown.
    ``trouble``: why some of this information could not be read.
    ``reported``: the event of each alert that the guard has sent and not yet resolved.
    """

    guard: str
    cluster: str
    services: tuple[str, ...]
    release: str
    quorum: bool | None = None
    healthy: int = 0
    nodes: int = 0
    phase: str = ""
    trouble: str = ""
    reported: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PipelineRow:
    """One blue/green pipeline.

    ``name``: its name, for ``--name``.
    ``environment``: its ``environment.name``, or empty if that's unknown.
    ``release``: the version of quorumshift that is installed.
    ``image``: the image that is serving, or empty if that's unknown.
    ``quorum``: whether the cluster has one, or ``None`` if that's unknown.
    ``healthy``: how many voters are healthy.
    ``nodes``: how many voters there should be.
    ``last_result``: the ``ending`` of the running or latest execution, ``none`` if there are no
    executions, or empty if that's unknown.
    ``trouble``: why some of this information could not be read.
    """

    name: str
    environment: str
    release: str
    image: str = ""
    quorum: bool | None = None
    healthy: int = 0
    nodes: int = 0
    last_result: str = ""
    trouble: str = ""


@dataclass(frozen=True, slots=True)
class Unguarded:
    """Services that look like one cluster.

    ``cluster``: the ECS cluster.
    ``services``: one with all nodes, or one for each.
    ``server``: the server kind or the preset that their containers suggest.
    ``nodes``: their total desired count.
    """

    cluster: str
    services: tuple[str, ...]
    server: str
    nodes: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Listed:
    """The result of ``list``.

    ``guards``: the region's guards.
    ``pipelines``: the region's blue/green pipelines.
    ``unguarded``: the services that look like a cluster, and have no guard.
    ``trouble``: why the search for clusters without a guard failed, or empty if it didn't.
    """

    guards: tuple[GuardRow, ...]
    pipelines: tuple[PipelineRow, ...] = ()
    unguarded: tuple[Unguarded, ...]
    trouble: str = ""
