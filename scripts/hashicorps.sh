#!/usr/bin/env bash
# Compiles examples/http/hashicorp with the Go and the hashicorp/raft of each Debian release that is
# named, and tests it. Needs Debian, no root, and 3 GB while it runs: the packages are only unpacked.
set -euo pipefail
cd "$(dirname "$0")/.."
trap 'rm -rf .cache/hashicorp' EXIT
# shellcheck disable=SC2016 # apt fills it in
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
: "${mirror:?apt knows no mirror of Debian: run apt-get update}"
raft=golang-github-hashicorp-raft-dev
export GO111MODULE=off CGO_ENABLED=0 GOCACHE=$PWD/.cache/go

for release in "$@"; do
    here=$PWD/.cache/hashicorp/$release # always the same, or Go would compile everything anew
    rm -rf "$here"
    mkdir -p "$here/lists/partial"
    echo "deb $mirror $release main" >"$here/sources.list"
    apt=(-qq -o "Dir::Etc::SourceList=$here/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$here/lists" -o Dir::State::status=/dev/null -o "Dir::Cache=$here")
    apt-get "${apt[@]}" update
    apt-cache "${apt[@]}" depends --recurse --important golang-go "$raft" |
        grep -E '^golang-(.*-dev|1\..*)$' | (cd "$here" && xargs apt-get "${apt[@]}" download)
    for package in "$here"/*.deb; do dpkg -x "$package" "$here"; done
    GOROOT=$(echo "$here"/usr/lib/go-1.*)
    export GOROOT GOPATH=$here/usr/share/gocode QUORUMSHIFT_TEST_HASHICORP=$here/node
    echo "hashicorp/raft $(dpkg -f "$here/$raft"_*.deb Version), $("$GOROOT/bin/go" version)"
    "$GOROOT/bin/gofmt" -d examples/http/hashicorp | diff /dev/null -
    "$GOROOT/bin/go" vet ./examples/http/hashicorp
    "$GOROOT/bin/go" build -o "$QUORUMSHIFT_TEST_HASHICORP" ./examples/http/hashicorp
    .venv/bin/pytest --suite all tests/servers/examples -k 'hashicorp and not go_vet'
done
