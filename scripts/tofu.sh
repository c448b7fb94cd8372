#!/bin/sh
# Installs OpenTofu and the AWS provider from conda-forge into .tools/tofu, for packages/guard/guard_tests/deployment_tools.
set -eu
exec >&2
cd "$(dirname "$0")/.."

tofu_version=1.11.5
provider_version=6.46.0
prefix=$PWD/.tools/tofu

is_installed() { ls "$prefix/conda-meta/$1"-*.json >/dev/null 2>&1; }
if is_installed "opentofu-$tofu_version" && is_installed "terraform-provider-aws-$provider_version"; then
    exit 0
fi
if ! installer=$(command -v micromamba || command -v conda); then
    echo "quorumshift: OpenTofu comes from conda-forge; put micromamba or conda on the PATH."
    exit 1
fi
echo "quorumshift: fetching OpenTofu and the AWS provider"
rm -rf "$prefix"
exec "$installer" create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge \
    "opentofu=$tofu_version" "terraform-provider-aws=$provider_version"
