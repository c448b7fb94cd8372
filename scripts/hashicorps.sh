#!/usr/bin/env bash
# Usage: hashicorps.sh RELEASE...
# Builds and tests examples/http/hashicorp with the version of hashicorp/raft in each of these
# Debian releases. Requires Debian and Go. It doesn't require root, because it only unpacks the
# packages.
set -euo pipefail
cd "$(dirname "$0")/.."
trap 'rm -rf .cache/hashicorp' EXIT
# shellcheck disable=SC2016 # apt expands $(REPO_URI), not the shell
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
: "${mirror:?apt knows no mirror of Debian: run apt-get update}"
raft_package=golang-github-hashicorp-raft-dev
export GO111MODULE=off CGO_ENABLED=0 GOCACHE=$PWD/.cache/go

for release in "$@"; do
    release_dir=$PWD/.cache/hashicorp/$release # a fixed path lets Go reuse its build cache
    rm -rf "$release_dir"
    mkdir -p "$release_dir/lists/partial"
    echo "deb $mirror $release main" >"$release_dir/sources.list"
    apt=(-qq -o "Dir::Etc::SourceList=$release_dir/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$release_dir/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$release_dir")
    apt-get "${apt[@]}" update
    apt-cache "${apt[@]}" depends --recurse --important "$raft_package" |
        grep -E '^golang-.*-dev$' | (cd "$release_dir" && xargs apt-get "${apt[@]}" download)
    for package in "$release_dir"/*.deb; do dpkg -x "$package" "$release_dir"; done
    export GOPATH=$release_dir/usr/share/gocode QUORUMSHIFT_TEST_HASHICORP=$release_dir/node
    echo "hashicorp/raft $(dpkg -f "$release_dir/$raft_package"_*.deb Version)"
    mkdir -p "$GOPATH/src/example.com"
    cp -r examples/http/hashicorp "$GOPATH/src/example.com/hashicorp-node"
    # Without modules, Go would default to the routing of 1.21, which has no methods or wildcards.
    printf '//go:debug default=go1.27\npackage main\n' >"$GOPATH/src/example.com/hashicorp-node/debug.go"
    go build -o "$QUORUMSHIFT_TEST_HASHICORP" example.com/hashicorp-node
    .venv/bin/pytest --suite all tests/servers/examples -k 'hashicorp and not go_vet'
done
