"""A migration of SnakeTron's database, which gets its connection settings from its task.

It runs the SQL in its first argument, and appends a report to the file in its second.
"""

import json
import os
import ssl
import sys
import urllib.request

import pg8000.native


def connect():
    return pg8000.native.Connection(
        os.environ["SNAKETRON_DB_USER"],
        host=os.environ["SNAKETRON_DB_HOST"],
        port=int(os.environ["SNAKETRON_DB_PORT"]),
        database=os.environ["SNAKETRON_DB_NAME"],
        password=os.environ["SNAKETRON_DB_PASS"],
        ssl_context=ssl.create_default_context(cafile=os.environ["SNAKETRON_DB_CA"]),
    )


def main(statement, report_file):
    with connect() as database:
        database.run(statement)
    with connect() as database:
        servers = database.run("SELECT * FROM servers")
        columns = [column["name"] for column in database.columns]
    with urllib.request.urlopen(os.environ["ECS_CONTAINER_METADATA_URI_V4"] + "/task") as response:
        task = json.load(response)
    with open(report_file, "a") as report:
        print(json.dumps({"servers": len(servers), "columns": columns, "task": task}), file=report)


if __name__ == "__main__":
    main(*sys.argv[1:])
