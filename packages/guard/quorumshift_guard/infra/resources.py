"""The constructs that only the guard's stack has."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_sqs as sqs
from constructs import Construct

from quorumshift import bundle
from quorumshift.config import Configuration
from quorumshift.config.reading import as_stored
from quorumshift.config.settings import guard_table
from quorumshift.function_specs import PINGED
from quorumshift.install.rendered_workflows import refuse_stale_workflows
from quorumshift.names import CDK_PATH_KEY, GUARD_CONFIG_KEY, KEEP
from quorumshift.states import SAVE_SNAPSHOT, STATES
from quorumshift_guard.workflows import GOLDEN

if TYPE_CHECKING:
    from infra.deployment.events import (
        CANARY_REQUEST,
        create_scheduler_role,
        schedule_canary,
        schedule_daily_snapshot,
        schedule_periodic_reconciler,
        schedule_pings,
    )
    from infra.deployment.state_machines import (
        build_pings_definition,
        create_log_group,
        create_role,
        create_state_machine,
    )
    from infra.deployment.storage import create_table
    from infra.permissions.grants import Arns, allow
    from infra.permissions.roles import accept
else:
    from quorumshift._infra.deployment.events import (
        CANARY_REQUEST,
        create_scheduler_role,
        schedule_canary,
        schedule_daily_snapshot,
        schedule_periodic_reconciler,
        schedule_pings,
    )
    from quorumshift._infra.deployment.state_machines import (
        build_pings_definition,
        create_log_group,
        create_role,
        create_state_machine,
    )
    from quorumshift._infra.deployment.storage import create_table
    from quorumshift._infra.permissions.grants import Arns, allow
    from quorumshift._infra.permissions.roles import accept


class GuardMachines(Construct):
    """The state machines of a guard, with one role and one log group: ``deploy``, ``handover``,
    and ``pings``.

    ``pings`` invokes each function, so that one schedule keeps them all active.
    """

    def __init__(
        self,
        scope: Construct,
        arns: Arns,
        functions: Mapping[str, lambda_.Function],
    ) -> None:
        super().__init__(scope, "Workflows")
        refuse_stale_workflows(GOLDEN, bundle.root())
        names = arns.names
        function_arns = {name: function.function_arn for name, function in functions.items()}
        # Every placeholder needs a value, even if this guard lacks the function. Executions never
        # reach the states of such a function.
        substitutions = {name: arns.function(name) for name in STATES} | function_arns
        pinged_functions = [name for name in PINGED if name in functions]
        # This also covers every function that ``deploy`` and ``handover`` invoke.
        grant = allow("lambda:InvokeFunction", *(function_arns[name] for name in pinged_functions))
        role = create_role(self, "Shared", f"State machines for {names.root}", [grant])
        log_group = create_log_group(self, "Shared", names.root)
        # A guard's ``handover`` machine repairs the cluster: it replaces dead voters.
        machines = (("Deploy", names.deploy, "guard"), ("Handover", names.handover, "repair"))
        for construct_id, name, file_stem in machines:
            definition = (GOLDEN / f"{file_stem}.asl.json").read_text(encoding="utf-8")
            create_state_machine(
                self, construct_id, name, definition, substitutions, role, log_group
            )
        create_state_machine(
            self,
            "Pings",
            names.pings,
            build_pings_definition(pinged_functions),
            substitutions,
            role,
            log_group,
        )


class GuardSchedules(Construct):
    """A guard's schedules, which share one role: the periodic reconciler, the pings and, if they're
    enabled, the daily snapshot and the canary deployment."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        arns: Arns,
        keep_function: lambda_.IFunction,
        dead_letters: sqs.IQueue,
    ) -> None:
        super().__init__(scope, "Keeper")
        names = arns.names
        has_canary = configuration.schedule.enabled
        pings_arn, deploy_arn = arns.state_machine(names.pings), arns.state_machine(names.deploy)
        machines = (pings_arn, deploy_arn) if has_canary else (pings_arn,)
        functions = (KEEP, SAVE_SNAPSHOT) if configuration.raft.daily_snapshot_days else (KEEP,)
        role = create_scheduler_role(
            self,
            arns,
            f"Runs the schedules for {names.root}",
            allow("lambda:InvokeFunction", *map(arns.function, functions)),
            allow("states:StartExecution", *machines),
            allow("sqs:SendMessage", arns.undelivered()),
        )
        schedule_periodic_reconciler(self, names, keep_function, role, dead_letters)
        schedule_pings(self, arns, role)
        if configuration.raft.daily_snapshot_days:
            schedule_daily_snapshot(self, arns, role, dead_letters)
        if has_canary:  # a guard shifts no traffic, so it takes no deployment configuration
            request = {
                key: value for key, value in CANARY_REQUEST.items() if key != "deploymentConfig"
            }
            schedule_canary(self, configuration, deploy_arn, request, role, dead_letters)


class GuardTable(Construct):
    """The table with a guard's state. It's deleted with its stack, so the next guard starts from
    whatever is running then.

    The resource's metadata stores the configuration and the stack's path in the CDK app. The
    template's own metadata wouldn't work, because changing it doesn't trigger a stack update.
    """

    def __init__(self, scope: Construct, configuration: Configuration) -> None:
        super().__init__(scope, "State")
        table = create_table(self, guard_table(configuration.names.store))
        table.add_metadata(GUARD_CONFIG_KEY, as_stored(configuration))
        table.add_metadata(CDK_PATH_KEY, scope.node.path)
        accept(
            table,
            "DDB3",
            "restored state would be stale, and the evidence log keeps the audit trail",
        )
