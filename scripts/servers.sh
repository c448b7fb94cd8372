#!/usr/bin/env bash
# Usage: servers.sh [NAME...]
# Installs external programs for the tests. Without arguments, it installs all the servers.
# Each version goes into NAME-VERSION under $QUORUMSHIFT_TEST_SERVERS (by default, .tools/servers),
# and bin/ in that directory links to the newest version.
# Requires Debian, and either micromamba or conda. Root is required only for the programs that apt
# installs system-wide: ZooKeeper, buildah, iproute2, Maven and Chromium.
set -euo pipefail
exec >&2
cd "$(dirname "$0")/.."
servers_dir=${QUORUMSHIFT_TEST_SERVERS:-$PWD/.tools/servers}
mkdir -p "$servers_dir/bin"
PATH=$servers_dir/bin:$PATH
set +h # don't cache command paths, so that newly installed programs are found

fail() {
    echo "quorumshift: $1"
    exit 1
}

# Set $program if the executable isn't called NAME, and $extra_package to install a second package.
from_conda() { # NAME VERSION... (oldest first)
    local name=$1 program=${program:-$1} version installer
    shift
    for version in "$@"; do
        [ -x "$servers_dir/$name-$version/bin/$program" ] && continue
        installer=$(command -v micromamba || command -v conda) ||
            fail "$name comes from conda-forge; put micromamba or conda on the PATH."
        echo "quorumshift: fetching $name $version"
        "$installer" create --quiet --yes --prefix "$servers_dir/$name-$version" \
            --override-channels --channel conda-forge "$name=$version" ${extra_package:+"$extra_package"}
    done
    ln -sf "../$name-$version/bin/$program" "$servers_dir/bin/$program"
}

from_pypi() { # NAME VERSION [EXTRAS [PROGRAM]]
    local install_dir=$servers_dir/$1-$2 program=${4:-$1}
    if [ ! -x "$install_dir/bin/$program" ]; then
        echo "quorumshift: fetching $1 $2"
        python3 -m venv "$install_dir"
        "$install_dir/bin/pip" install --quiet --disable-pip-version-check "$1${3:+[$3]}==$2"
    fi
    ln -sf "../$1-$2/bin/$program" "$servers_dir/bin/$program"
}

from_npm() { # NAME VERSION [PROGRAM]
    local install_dir=$servers_dir/$1-$2 program=${3:-$1}
    ensure_node
    if [ ! -x "$install_dir/bin/$program" ]; then
        echo "quorumshift: fetching $1 $2"
        npm install --global --prefix "$install_dir" --ignore-scripts --no-audit --no-fund \
            --no-update-notifier --loglevel error "$1@$2"
    fi
    ln -sf "../$1-$2/bin/$program" "$servers_dir/bin/$program"
}

# Downloads the jars that scripts/NAME-pom.xml lists.
from_maven() { # NAME VERSION...
    local name=$1 version libs
    shift
    for version in "$@"; do
        libs=$servers_dir/$name-$version/libs
        [ -d "$libs" ] && continue
        command -v mvn >/dev/null || apt_install maven
        echo "quorumshift: fetching $name $version"
        mvn --quiet --batch-mode --file "scripts/$name-pom.xml" "-D$name.version=$version" \
            dependency:copy-dependencies "-DoutputDirectory=$libs.partial"
        mv "$libs.partial" "$libs"
    done
}

# Downloads a single artifact, and unpacks it if TYPE is tar.gz or zip instead of jar.
maven_artifact() { # NAME GROUP:ARTIFACT TYPE VERSION...
    local name=$1 artifact=$2 type=$3 version install_dir
    shift 3
    for version in "$@"; do
        install_dir=$servers_dir/$name-$version
        [ -d "$install_dir" ] && continue
        command -v mvn >/dev/null || apt_install maven
        echo "quorumshift: fetching $name $version"
        mvn --quiet --batch-mode dependency:copy "-Dartifact=$artifact:$version:$type" \
            "-DoutputDirectory=$install_dir.partial"
        if [ "$type" = tar.gz ]; then
            tar -xf "$install_dir.partial"/*.tar.gz -C "$install_dir.partial" --strip-components 1 --no-same-owner
            rm "$install_dir.partial"/*.tar.gz
        elif [ "$type" = zip ]; then
            unzip -q "$install_dir.partial"/*.zip -d "$install_dir.unzipped"
            mv "$install_dir.unzipped"/*/* "$install_dir.partial"
            rm -r "$install_dir.partial"/*.zip "$install_dir.unzipped"
        fi
        mv "$install_dir.partial" "$install_dir"
    done
}

# Builds each version once, as a Dockerfile would, so that Keycloak doesn't rebuild at every start.
build_keycloak() { # VERSION...
    local version install_dir
    for version in "$@"; do
        install_dir=$servers_dir/keycloak-$version
        [ -e "$install_dir/built" ] && continue
        echo "quorumshift: building keycloak $version"
        # The build looks for SSSD on the system's D-Bus, unless it's given another address.
        DBUS_SYSTEM_BUS_ADDRESS=unix:path=$install_dir/no-bus \
            JAVA_OPTS='-Xmx768m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC' "$install_dir/bin/kc.sh" build \
            --db=postgres --health-enabled=true --metrics-enabled=true \
            --features-disabled=persistent-user-sessions # so that a broken cluster loses sessions
        touch "$install_dir/built"
    done
}

debian_mirror() {
    # shellcheck disable=SC2016 # apt expands $(REPO_URI), not the shell
    apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p
}

# Extracts the files that match GLOB from a Debian package into TARGET, without installing it.
extract_from_deb() { # PACKAGE RELEASE GLOB TARGET
    local work_dir=$4.apt mirror apt
    [ -e "$4" ] && return
    [ -n "$(debian_mirror)" ] || [ "$(id -u)" -ne 0 ] || apt-get -qq update
    mirror=$(debian_mirror)
    [ -n "$mirror" ] || fail "$1 comes from Debian, and apt knows no mirror; run apt-get update."
    echo "quorumshift: fetching $1 of Debian $2"
    mkdir -p "$work_dir/lists/partial" "$work_dir/wanted"
    echo "deb $mirror $2 main" >"$work_dir/sources.list"
    apt=(apt-get -qq -o "Dir::Etc::SourceList=$work_dir/sources.list" -o Dir::Etc::SourceParts=-
        -o "Dir::State::Lists=$work_dir/lists" -o "Dir::Cache=$work_dir")
    (cd "$work_dir" && "${apt[@]}" update && "${apt[@]}" download "$1" && dpkg -x ./*.deb .)
    # shellcheck disable=SC2086 # GLOB is unquoted so that the shell expands it
    mv "$work_dir"/$3 "$work_dir/wanted"
    mv "$work_dir/wanted" "$4"
    rm -rf "$work_dir"
}

from_debian() { # NAME RELEASE... (oldest first)
    local name=$1 release
    shift
    for release in "$@"; do
        extract_from_deb "$name" "$release" "usr/*bin/$name" "$servers_dir/$name-$release/bin"
    done
    ln -sf "../$name-$release/bin/$name" "$servers_dir/bin/$name"
}

apt_install() { # PACKAGE
    [ "$(id -u)" -eq 0 ] || fail "$1 is missing; run sudo apt-get install $1."
    echo "quorumshift: installing $1"
    apt-get -qq update
    DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends "$1" >/dev/null
}

# Succeeds if COMMAND prints VERSION or a later version.
version_at_least() { # VERSION COMMAND...
    local found
    found=$("${@:2}" 2>/dev/null) && [[ $found =~ [0-9]+\.[0-9]+ ]] &&
        dpkg --compare-versions "${BASH_REMATCH[0]}" ge "$1"
}

ensure_java() {
    version_at_least 25 java --version || program=java from_conda openjdk 25
}

ensure_go() {
    version_at_least 1.27 go version || program=go from_conda go-nocgo 1.27
}

ensure_node() {
    version_at_least 26 node --version && command -v npm >/dev/null && return
    program=node from_conda nodejs 26
    ln -sf ../nodejs-26/bin/{npm,npx} "$servers_dir/bin"
}

# Builds etcd, etcdctl and etcdutl from the Go modules that scripts/etcd/MINOR pins. They aren't
# linked into bin/, so that `make test` and `make rehearse` use the same etcd on every machine.
build_etcd() { # MINOR
    local module=scripts/etcd/$1 version install_dir
    version=$(sed -n 's|.*go.etcd.io/etcd/server/v3 v\([0-9.]*\).*|\1|p' "$module/go.mod")
    install_dir=$servers_dir/etcd-$version
    [ -d "$install_dir" ] && return
    ensure_go
    echo "quorumshift: building etcd $version"
    # Leaving out the debugging information shortens the build.
    CGO_ENABLED=0 go -C "$module" build -buildvcs=false -gcflags=all=-dwarf=false -ldflags=-w \
        -o "$install_dir.partial/bin/" tool
    mv "$install_dir.partial/bin/server" "$install_dir.partial/bin/etcd"
    mv "$install_dir.partial" "$install_dir"
}

[ $# -gt 0 ] || set -- etcd-3.5 etcd-3.6 etcd-3.7 zookeeper nats consul nomad vault rabbitmq opensearch \
    elasticsearch kafka patroni valkey mongodb hazelcast keycloak
for requested in "$@"; do
    case $requested in
    zookeeper)
        [ -e /usr/share/zookeeper/bin/zkServer.sh ] || apt_install zookeeper
        extract_from_deb libzookeeper-java trixie 'usr/share/java/zookeeper*.jar' "$servers_dir/zookeeper-trixie"
        ;;
    etcd-clients)
        ensure_go
        CGO_ENABLED=0 go -C tests/etcd_clients build -buildvcs=false -o "$servers_dir/bin/etcd-clients"
        ;;
    etcd-other-clients)
        ensure_java
        from_maven jetcd 0.8.7
        ensure_node
        [ -d "$servers_dir/etcd3-node-1.1.2" ] || npm install --prefix "$servers_dir/etcd3-node-1.1.2" \
            --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel error etcd3@1.1.2
        python3 -m venv "$servers_dir/etcd3-python-0.12.0"
        "$servers_dir/etcd3-python-0.12.0/bin/pip" install --quiet --disable-pip-version-check etcd3==0.12.0
        ;;
    etcd-3.4) extract_from_deb etcd-server bookworm usr/bin/etcd "$servers_dir/etcd-3.4/bin" ;; # has no Go module
    etcd-*) build_etcd "${requested#etcd-}" ;;
    haproxy) command -v haproxy >/dev/null || apt_install haproxy ;;
    nats) from_debian nats-server bookworm trixie sid ;;
    consul) from_conda consul 1.7.3 ;;
    nomad) from_conda nomad 1.7.7 1.9.7 1.11.3 ;;
    vault) from_conda vault 1.21.4 2.0.1 ;;
    rabbitmq) from_conda rabbitmq-server 4.1.3 4.2.5 ;;
    opensearch)
        extra_package=openjdk=21 from_conda opensearch 2.19.1 # 2.19 doesn't start on newer Java
        from_conda opensearch 3.5.0
        ;;
    elasticsearch)
        ensure_java
        command -v unzip >/dev/null || apt_install unzip
        maven_artifact elasticsearch org.elasticsearch.distribution.integ-test-zip:elasticsearch zip 8.19.21
        ;;
    kafka)
        ensure_java
        from_maven kafka 4.3.2 4.4.0
        ;;
    hazelcast)
        ensure_java
        maven_artifact hazelcast com.hazelcast:hazelcast jar 5.7.0
        ;;
    keycloak)
        ensure_java
        maven_artifact keycloak org.keycloak:keycloak-quarkus-dist tar.gz 26.7.0 26.7.3
        build_keycloak 26.7.0 26.7.3
        ;;
    patroni) from_pypi patroni 4.1.5 etcd3,psycopg3 ;;
    valkey)
        from_conda valkey-server 9.0.3 9.1.0
        from_conda redis-server 7.4.7
        ;;
    mongodb)
        program=mongod from_conda mongodb 8.3.7
        from_npm mongosh 2.12.0 # MongoDB's images include this shell, but conda-forge doesn't
        ;;
    rust)
        if ! version_at_least 1.100 cargo --version || ! cargo clippy --version || ! cargo fmt --version; then
            program=cargo from_conda rust 1.100
            ln -sf ../rust-1.100/bin/{rustc,rustfmt,cargo-clippy,cargo-fmt} "$servers_dir/bin"
        fi
        cargo build --quiet --locked --manifest-path examples/http/openraft/Cargo.toml --target-dir .tools/cargo
        ;;
    go)
        ensure_go
        CGO_ENABLED=0 go -C examples/http/hashicorp build -buildvcs=false -o /dev/null
        ;;
    iproute2) command -v ip >/dev/null || apt_install iproute2 ;;
    buildah) command -v buildah >/dev/null || apt_install buildah ;;
    git-lfs) from_debian git-lfs bookworm ;;
    docker-registry) from_debian docker-registry bookworm ;; # apt install would start it on all interfaces
    iam-simulate) # licensed under the AGPL, so only the tests may use it
        ensure_node
        [ -d "$servers_dir/iam-simulate-0.1.173" ] || npm install --prefix "$servers_dir/iam-simulate-0.1.173" \
            --ignore-scripts --no-audit --no-fund --no-update-notifier --loglevel error \
            @cloud-copilot/{iam-simulate@0.1.173,iam-data@0.21.202609261,iam-policy@0.1.109,iam-utils@0.1.82}
        ;;
    aws-cdk) from_npm aws-cdk 2.1152.0 cdk ;;
    opentofu) sh scripts/tofu.sh ;;
    ecs-deploy) from_pypi ecs-deploy 1.17.0 '' ecs ;;
    chromium) command -v chromium google-chrome >/dev/null || apt_install chromium ;;
    *) fail "scripts/servers.sh cannot install $requested; add it there." ;;
    esac
done
