"""Gives the tasks of a simulated cluster (``simulated/shell.py``) logs in CloudWatch Logs."""

from quorumshift.domain.arns import arn_suffix

AWSLOGS = {
    "logDriver": "awslogs",
    "options": {"awslogs-group": "/ecs/sample", "awslogs-stream-prefix": "ecs"},
}


class TaskOutput:
    """Each task logs ``starting on REVISION`` within a second of getting its address."""

    def __init__(self, world, configuration=AWSLOGS):
        self._world, self._logs = world, world.aws.logs
        self._first_at, self._last_at = {}, {}
        describe = world.aws.operations["ecs"]["describe_task_definition"]

        def describe_with_logs(**request):
            response = describe(**request)
            response["taskDefinition"]["containerDefinitions"][0]["logConfiguration"] = (
                configuration
            )
            return response

        world.aws.operations["ecs"]["describe_task_definition"] = describe_with_logs
        world.aws.operations["logs"]["describe_log_streams"] = self._describe_streams
        self._greet_new_tasks()

    def write(self, task, *messages):
        stream, now = self._name_stream(task), int(self._world.hub.now * 1000)
        self._logs.streams.setdefault(stream, [])
        self._first_at.setdefault(stream, now)
        self._last_at[stream] = now
        events = [{"timestamp": now, "message": message} for message in messages]
        self._logs.operations()["put_log_events"](logStreamName=stream, logEvents=events)

    def _name_stream(self, task):
        return f"ecs/app/{arn_suffix(task.arn)}"

    def _greet_new_tasks(self):
        for task in self._world.service.tasks:
            if self._name_stream(task) not in self._first_at:
                self.write(task, f"starting on {arn_suffix(task.set.revision)}")
        self._world.hub.after(1, self._greet_new_tasks)

    def _describe_streams(self, **_):
        newest_first = sorted(self._last_at, key=self._last_at.get, reverse=True)
        return {
            "logStreams": [
                {
                    "logStreamName": name,
                    "firstEventTimestamp": self._first_at[name],
                    "lastEventTimestamp": self._last_at[name],
                }
                for name in newest_first
            ]
        }
