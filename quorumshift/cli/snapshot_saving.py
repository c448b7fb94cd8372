"""Saves a snapshot for ``install``, ``uninstall`` and ``snapshot``, through the Lambda function."""

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.functions import request_snapshot
from quorumshift.adopt.backups import explain_missing_backup
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.config import choices
from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.ecs.volumes import keeps_data
from quorumshift.domain.errors import ObservationFailed, QuorumshiftError
from quorumshift.domain.snapshots.occasions import FINAL_FOLDER, Occasion
from quorumshift.domain.snapshots.retention import SavedSnapshot
from quorumshift.function_specs import MAX_LAMBDA_TIMEOUT_SECONDS
from quorumshift.report.read.snapshots import fetch_snapshots


def save_leader_snapshot(service: Service, occasion: Occasion) -> SavedSnapshot:
    """Save a snapshot of the leader's data. Raises ``ObservationFailed``."""
    # A guard's function takes a request without an address for a deployment's.
    address = "" if service.configuration.is_blue_green else _find_leader(service)
    lambdas = service.client("lambda", MAX_LAMBDA_TIMEOUT_SECONDS)
    return request_snapshot(lambdas, service.names, occasion, address, tell)


def _find_leader(service: Service) -> str:
    cluster = service.live.observe.observe(None).cluster
    leader = evaluate_health(cluster, service.wiring.policy).leader
    if leader is None:
        raise ObservationFailed("the Raft cluster has no leader; run `quorumshift status`")
    return leader.address


def save_snapshot(service: Service, occasion: Occasion) -> str:
    """Save a snapshot, report the progress, and return its location. Raises
    ``ObservationFailed``."""
    tell(f"Saving a {'final ' if occasion is Occasion.FINAL else ''}snapshot...")
    location = save_leader_snapshot(service, occasion).location
    tell(f"Saved {location}")
    return location


def describe_final_snapshot(location: str) -> str:
    """Say where the final snapshot is, how long it's kept, and how to restore it."""
    # The stacks of earlier releases save it in the day's folder.
    is_kept = location.split("/")[3] == FINAL_FOLDER
    retention = (
        "It's kept until you delete it."
        if is_kept
        else "It expires after raft.snapshot_days, so copy it if you need it for longer."
    )
    return (
        f"The final snapshot is {location}. {retention} To restore it after a new `quorumshift "
        "install`, pass it to `quorumshift recover --snapshot`."
    )


def back_up_installation(service: Service, *, is_first: bool) -> str:
    """Save the snapshot of a cluster that ``install`` has just formed, or warn that nothing backs
    up the cluster. Return why the installation fails, or an empty string.

    Only a team's own server may be unable to send snapshots. So every ``install`` asks it for one,
    and fails without it, or without the endpoints that ``raft.checksums`` requires. For other
    servers, an error is only reported.
    """
    configuration = service.configuration
    kind = choices.kind_rules(configuration.raft.dialect)
    must_prove = kind.is_own_code
    if not configuration.raft.snapshot_days:
        if is_first and (
            warning := explain_missing_backup(configuration, has_volumes=_has_volumes(service))
        ):
            tell(warning)
        return ""
    # The schedule is already saving an adopted service, unless its server needs setting up.
    is_new = is_first and not configuration.adopt.service
    is_untried = (
        kind.own_keys.snapshots_need_setup
        and not (must_prove or is_new)
        and not fetch_snapshots(service.live)
    )
    try:
        if must_prove or is_new or is_untried:
            save_snapshot(service, Occasion.INSTALL)
    except QuorumshiftError as error:
        if must_prove:
            return (
                f"The stacks are up to date, but the cluster can't be backed up: {error}. A "
                "deployment needs a snapshot too. To deploy a fix first, or to run without "
                "backups, set raft.snapshot_days = 0 and run `quorumshift install` again."
            )
        problem = "NO BACKUP" if is_untried else "no snapshot yet"
        tell(f"The cluster has {problem}: {error}. Check it later with `quorumshift snapshot`.")
    if configuration.raft.checksums and (missing := service.live.observe.find_missing_endpoint()):
        return (
            f"The stacks are up to date, but the backups can't be tested: {missing} "
            "(docs/raft-over-http.yaml). Deploy a version that does. To run without that test, "
            "remove raft.checksums and run `quorumshift install` again."
        )
    return ""


def _has_volumes(service: Service) -> bool:
    """Whether the serving revision has a persistent volume. Unknown counts as none."""
    if not service.configuration.adopt.service:  # the stacks create no volumes
        return False
    try:
        with readable_errors(service.names):
            definitions = service.wiring.definitions
            return keeps_data(definitions.contents(definitions.live()))
    except QuorumshiftError:
        return False
