"""Provides the etcd starter in a Git repository, with a simulated CodeBuild that runs real
builds."""

from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.run import Rehearsal
from tests.images.base_images import add_base_images
from tests.images.real_builds import RealBuilds
from tests.service_lifecycle.service import SETTINGS
from tests.service_lifecycle.terminal import Terminal

REPOSITORY = "example-org/orders"
SPEED = 8
"""Leaves a real build over seven minutes before its one-hour deadline."""


class BuildingService(Rehearsal):
    """Enter it as a context manager, then call ``bring_up``. A process can hold only one."""

    def __init__(self, engine, folder, builder):
        self.builder = builder
        self.terminal = terminal = Terminal(folder)
        terminal.variables |= {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}
        terminal.install_quorumshift()
        terminal.run("git init --quiet")
        if engine == "rolling":
            terminal.run("quorumshift init --server etcd --engine rolling")
        else:
            terminal.run("quorumshift init --server etcd")
            terminal.edit_configuration(SETTINGS)
        terminal.edit_configuration({"build.repository": f"https://github.com/{REPOSITORY}"})
        add_base_images(builder, terminal.project / "Dockerfile")
        super().__init__(Options(3, 5, 50, SPEED, None, terminal.file, bakes=False))
        terminal.variables["AWS_ENDPOINT_URL"] = self.world.endpoint

    def bring_up(self):
        super().bring_up()
        self.aws.builds.builder = RealBuilds(self.world, self.builder, self.terminal.project)

    def commit(self):
        """Commit the project's files, and return the commit's hash."""
        self.terminal.run("git add . && git -c user.name=test -c user.email= commit -qm change")
        return self.terminal.run("git rev-parse HEAD")

    def list_tasks(self):
        return [task for task in self.ecs.tasks() if task.pid]

    def list_revisions(self):
        return self.world.client("ecs").list_task_definitions()["taskDefinitionArns"]
