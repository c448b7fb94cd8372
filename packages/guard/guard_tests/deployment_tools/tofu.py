"""Runs OpenTofu and its AWS provider, which ``scripts/tofu.sh`` installs, against simulated AWS."""

import json
import os
import subprocess

from awsstage.core.world import CREDENTIALS, REGION
from awsstage.testing.isolation import NO_ACCOUNT
from tests.source_files import ROOT

INSTALL_FOLDER = ROOT / ".tools" / "tofu"
TOFU_BINARY = INSTALL_FOLDER / "bin" / "tofu"


class Tofu:
    """Runs OpenTofu commands on the root module in ``folder``."""

    def __init__(self, folder, endpoint):
        self.folder = folder
        (provider,) = INSTALL_FOLDER.glob("plugins/*/hashicorp/aws/*/*")
        # Without a `direct` block no registry is asked. With an override, no command reads the
        # provider's 1.3 GB for a checksum.
        settings = folder / "tofurc"
        settings.write_text(
            "provider_installation {\n"
            f'  dev_overrides {{ "hashicorp/aws" = "{provider}" }}\n'
            f'  filesystem_mirror {{ path = "{INSTALL_FOLDER / "plugins"}" }}\n'
            "}\n"
        )
        self.environment = {
            **NO_ACCOUNT,
            **CREDENTIALS,
            "AWS_REGION": REGION,
            "AWS_ENDPOINT_URL": endpoint,
            # S3 Control puts the account before the endpoint's host. With the stage as the proxy,
            # that name is not looked up, and no request leaves the machine.
            "HTTP_PROXY": endpoint,
            "HTTPS_PROXY": endpoint,
            "CHECKPOINT_DISABLE": "1",
            "TF_CLI_CONFIG_FILE": str(settings),
            "TF_IN_AUTOMATION": "1",
            "TF_INPUT": "0",
            "HOME": str(folder),
            "PATH": os.environ["PATH"],
        }

    def set(self, **variables):
        """Set variables of the root module, for all later commands."""
        for name, value in variables.items():
            (self.folder / f"{name}.auto.tfvars.json").write_text(json.dumps({name: value}))

    def run(self, command, *arguments):
        """Run a command that must exit with 0, and return its output."""
        result = subprocess.run(
            [TOFU_BINARY, command, "-no-color", *arguments],
            cwd=self.folder,
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    def apply(self):
        return self.run("apply", "-auto-approve")

    def assert_empty_plan(self):
        self.run("plan", "-detailed-exitcode")
