"""Two of three real etcd nodes crash after their image was deleted from ECR. A serial script, run
through ``quorumshift wait``, deploys a new image and starts with the one healthy node.

With the argument ``after-forced-deployment``, someone has already tried to restart the two nodes,
so the guard is following a deployment that can't finish.
"""

import os
import subprocess
import sys
from pathlib import Path

from awsstage.core.processes import die_with_parent
from awsstage.core.quick import import_moto
from awsstage.core.world import REGION
from awsstage.ecr.images import registry
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.deploying.execution import list_active_executions
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.images import NEW_TAG
from quorumshift_rehearsal.rolling.shapes import SERVICE_PER_NODE
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import ETCD
from quorumshift_rehearsal.views.live import live_view
from quorumshift_rehearsal.waiting import wait_for

TIMEOUT = 480
SPEED = 10
SCRIPT = """
for service in "$@"; do
    aws ecs update-service --cluster "$CLUSTER" --service "$service" --task-definition "$service" \
        --query service.taskDefinition
    aws ecs wait services-stable --cluster "$CLUSTER" --services "$service"
done
"""
"""Each service has a task definition family of the same name, whose latest revision is the fix."""


class DraftedOptions(Options):
    @property
    def overrides(self):
        return super().overrides | {"deployment.roll_back_others": True}


class Incident(Rehearsal):
    def until(self, condition, what):
        wait_for(self.world, condition, what, TIMEOUT)

    def tasks(self, service, status="RUNNING"):
        ecs, cluster = self.world.client("ecs"), self.configuration.names.cluster
        listed = ecs.list_tasks(cluster=cluster, serviceName=service, desiredStatus=status)
        arns = listed["taskArns"]
        return ecs.describe_tasks(cluster=cluster, tasks=arns)["tasks"] if arns else []

    def serve_requests(self, count):
        def successes():
            snapshot = self.load.snapshot()
            return snapshot.total - snapshot.failed

        target = successes() + count
        self.until(lambda: successes() >= target, f"{count} successful requests")

    def delete_old_image(self):
        self.world.client("ecr").batch_delete_image(
            repositoryName=self.configuration.names.repository,
            imageIds=[{"imageTag": self.configuration.service.image_tag}],
        )

    def crash(self, services):
        def cannot_restart(service):
            stopped = self.tasks(service, "STOPPED")
            return any("CannotPull" in task.get("stoppedReason", "") for task in stopped)

        for service in services:
            self.ecs.kill(self.tasks(service)[0]["taskArn"])
        self.until(lambda: all(map(cannot_restart, services)), "the replacements to fail")
        self.until(lambda: not self.observer.snapshot().has_quorum, "the loss of the quorum")

    def force_deployment(self, services):
        names = self.configuration.names
        for service in services:
            self.world.client("ecs").update_service(
                cluster=names.cluster, service=service, forceNewDeployment=True
            )
        self.until(
            lambda: list_active_executions(self.world, names.deploy),
            "the guard to follow the deployment",
        )

    def register_fix(self, service):
        (volume,) = self.world.client("efs").describe_file_systems()["FileSystems"]
        image = f"{registry()}/{self.configuration.names.repository}:{NEW_TAG}"
        definition = self.services.definition(service, image, volume["FileSystemId"])
        registered = self.world.client("ecs").register_task_definition(**definition)
        return registered["taskDefinition"]["taskDefinitionArn"]

    def run_script(self, services):
        names = self.configuration.names
        environment = {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.defpath}",
            "HOME": str(self.world.directory),
            "CLUSTER": names.cluster,
            "AWS_DEFAULT_REGION": REGION,
            "AWS_ENDPOINT_URL": self.world.endpoint,
            "AWS_ACCESS_KEY_ID": "rehearsal",
            "AWS_SECRET_ACCESS_KEY": "rehearsal",
            "AWS_EC2_METADATA_DISABLED": "true",
        }
        wait = ["quorumshift", "wait", "--guard", names.root, "--region", REGION]
        # Unlike subprocess's timeout, timeout(1) also ends the script and the AWS CLI.
        command = ["timeout", str(TIMEOUT), *wait, "--", "sh", "-ec", SCRIPT, "sh", *services]
        # The test looks for Lambda errors in stderr. `wait` prints ERROR for a superseded restart.
        return subprocess.call(
            command, cwd=self.world.directory, env=environment, stderr=sys.__stdout__
        )


def main(variant):
    options = DraftedOptions(
        3, 20, 50, SPEED, None, ETCD.file(), engine=ROLLING, shape=SERVICE_PER_NODE
    )
    with Incident(options) as incident, live_view(incident, sys.stderr):
        incident.bring_up()
        healthy, *broken = services = incident.configuration.ecs_services
        incident.serve_requests(200)
        (survivor,) = incident.tasks(healthy)

        incident.delete_old_image()
        incident.crash(broken)
        if variant == "after-forced-deployment":
            incident.force_deployment(broken)
        assert survivor["taskArn"] in {task.arn for task in incident.ecs.tasks() if task.protected}

        fixes = {service: incident.register_fix(service) for service in services}
        code = incident.run_script(services)
        assert code == 0, f"`quorumshift wait` exited with {code}"
        for service, fix in fixes.items():
            assert [task["taskDefinitionArn"] for task in incident.tasks(service)] == [fix]
        incident.until(incident.is_guarded, "a lock for each voter")
        incident.serve_requests(100)

        load, observed = incident.load.finish(quorum=True), incident.observer.finish()
        print(f"{observed.quorum_lost_seconds:.0f} s without quorum")
        print(f"{load.acknowledged} writes acknowledged, {load.lost} lost")
        assert load.acknowledged > 100
        assert (load.lost, load.unreadable) == (0, 0)


if __name__ == "__main__":
    die_with_parent()
    import_moto()
    main(*sys.argv[1:])
