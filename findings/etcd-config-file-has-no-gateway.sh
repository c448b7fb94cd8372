#!/usr/bin/env bash
# etcd 3.4.23 (Debian 12's etcd-server).
# The JSON gateway is on by default, but only as the default of a flag. With the same settings in a
# --config-file it is off, and every path under /v3 is unknown, while /health answers as before.
# Seen: POST /v3/maintenance/status gives 200 with flags, and 404 with the file. 3.5.1 and 3.5.16 give 200 for both.
set -euo pipefail
folder=$(mktemp -d); trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$folder"' EXIT
cd "$folder"
mkdir -p lists/partial
# shellcheck disable=SC2016 # apt fills it in
echo "deb $(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p) bookworm main" >sources.list
apt=(apt-get -qq -o "Dir::Etc::SourceList=$folder/sources.list" -o Dir::Etc::SourceParts=-
    -o "Dir::State::Lists=$folder/lists" -o "Dir::Cache=$folder")
"${apt[@]}" update
"${apt[@]}" download 'etcd-server=3.4.23-*'
dpkg -x ./*.deb .

settings() {
    printf '%s\n' "name: one" "data-dir: data-$1" "initial-cluster: one=http://$1:2380" \
        {listen,advertise}"-client-urls: http://$1:2379" {listen,initial-advertise}"-peer-urls: http://$1:2380"
}
mapfile -t flags < <(settings 127.83.0.1 | sed 's/^/--/; s/: /=/')
settings 127.83.0.2 >etcd.yaml
timeout 60 usr/bin/etcd "${flags[@]}" 2>/dev/null &
timeout 60 usr/bin/etcd --config-file etcd.yaml 2>/dev/null &
seen=$(for host in 127.83.0.{1,2}; do
    curl -sf --noproxy '*' --retry 20 --retry-all-errors --retry-delay 1 -o /dev/null "http://$host:2379/health"
    curl -s --noproxy '*' -o /dev/null -w '%{http_code} ' -d '{}' "http://$host:2379/v3/maintenance/status"
done)
echo "$seen"
[ "$seen" = "200 404 " ]
