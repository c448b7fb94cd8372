"""The loop that teams write themselves: ``python -m benchmarks.peers.poll_loop ID SECONDS``."""

import sys
import time

import botocore.session


def main(deployment: str, seconds: float) -> int:
    """Ask CodeDeploy until the deployment has ended; 0 if it succeeded."""
    client = botocore.session.get_session().create_client("codedeploy")
    while True:
        status = client.get_deployment(deploymentId=deployment)["deploymentInfo"]["status"]
        if status in ("Succeeded", "Failed", "Stopped"):
            return int(status != "Succeeded")
        time.sleep(seconds)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], float(sys.argv[2])))
