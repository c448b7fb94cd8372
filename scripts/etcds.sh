#!/usr/bin/env bash
# Runs the tests of etcd's adapter and of the launcher against the etcd of each Debian release that is named.
# Needs Debian and no root: the packages are only unpacked, into a temporary folder.
set -euo pipefail
cd "$(dirname "$0")/.."
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
# shellcheck disable=SC2016 # apt fills it in
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
: "${mirror:?apt knows no mirror of Debian: run apt-get update}"

for release in "$@"; do
    here=$folder/$release
    mkdir -p "$here/lists/partial"
    echo "deb $mirror $release main" >"$here/sources.list"
    apt=(apt-get -qq -o "Dir::Etc::SourceList=$here/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$here/lists" -o "Dir::Cache=$here")
    (cd "$here" && "${apt[@]}" update && "${apt[@]}" download etcd-server etcd-client)
    for package in "$here"/*.deb; do dpkg -x "$package" "$here"; done
    export QUORUMSHIFT_TEST_ETCD=$here/usr/bin/etcd
    version=$("$QUORUMSHIFT_TEST_ETCD" --version | sed -n 1p)
    echo "$version"
    if [[ $version == *" 3.4."* ]]; then # it is refused, so that is all there is to test
        .venv/bin/pytest tests/servers/etcd/test_unsupported_setups.py -k real_etcd_passes_the_health_check_only_from_version_3_5
    else
        .venv/bin/pytest --suite all -n 3 tests/servers -k etcd
        PATH=$here/usr/bin:$PATH .venv/bin/pytest --suite all -n 3 tests/launcher
    fi
done
