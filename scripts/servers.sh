#!/usr/bin/env bash
# Installs the real servers that the tests run, each into FOLDER/NAME-VERSION, and links the newest
# of each into FOLDER/bin. Needs Debian, and micromamba or conda; only ZooKeeper needs root.
set -euo pipefail
exec >&2
cd "$(dirname "$0")/.."
folder=${QUORUMSHIFT_TEST_SERVERS:-$PWD/.tools/servers}
mkdir -p "$folder/bin"

fail() {
    echo "quorumshift: $1"
    exit 1
}

from_conda() { # NAME VERSION..., the oldest first
    local name=$1 version installer
    shift
    for version in "$@"; do
        [ -x "$folder/$name-$version/bin/$name" ] && continue
        installer=$(command -v micromamba || command -v conda) ||
            fail "$name comes from conda-forge; put micromamba or conda on the PATH."
        echo "quorumshift: fetching $name $version"
        "$installer" create --quiet --yes --prefix "$folder/$name-$version" \
            --override-channels --channel conda-forge "$name=$version"
    done
    ln -sf "../$name-$version/bin/$name" "$folder/bin/$name"
}

from_debian() { # NAME RELEASE..., the oldest first
    local name=$1 release here mirror apt
    shift
    for release in "$@"; do
        here=$folder/$name-$release
        [ -x "$here/bin/$name" ] && continue
        # shellcheck disable=SC2016 # apt fills it in
        mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
        [ -n "$mirror" ] || fail "$name comes from Debian, and apt knows no mirror; run apt-get update."
        echo "quorumshift: fetching $name of Debian $release"
        mkdir -p "$here/apt/lists/partial" "$here/bin"
        echo "deb $mirror $release main" >"$here/apt/sources.list"
        apt=(apt-get -qq -o "Dir::Etc::SourceList=$here/apt/sources.list" -o Dir::Etc::SourceParts=-
            -o "Dir::State::Lists=$here/apt/lists" -o "Dir::Cache=$here/apt")
        (cd "$here/apt" && "${apt[@]}" update && "${apt[@]}" download "$name" && dpkg -x ./*.deb .)
        mv "$here"/apt/usr/*bin/"$name" "$here/bin"
        rm -rf "$here/apt"
    done
    ln -sf "../$name-$release/bin/$name" "$folder/bin/$name"
}

if [ ! -e /usr/share/zookeeper/bin/zkServer.sh ]; then
    [ "$(id -u)" -eq 0 ] || fail "ZooKeeper is missing; run sudo apt-get install zookeeper."
    echo "quorumshift: installing ZooKeeper"
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends zookeeper >/dev/null
fi
from_debian nats-server bookworm trixie sid
from_conda consul 1.7.3
from_conda nomad 1.7.7 1.9.7 1.11.3
from_conda vault 1.21.4 2.0.1
