#!/usr/bin/env bash
# etcd 3.5.30 (Debian's etcd-server 3.5.30-2).
# With authentication on, a member's own status needs a user, and to sign in needs a quorum. So after
# the quorum is lost, root's password no longer shows how far a survivor's log goes. That is what one
# needs to choose the member to recover from. A token from before the loss still works.
# Seen, with one of two members left: status without a token 400, sign-in 503, status with the old token 200.
set -euo pipefail
folder=$(mktemp -d); trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$folder"' EXIT
cd "$folder"
mkdir -p lists/partial
# shellcheck disable=SC2016 # apt fills it in
echo "deb $(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p) sid main" >sources.list
apt=(apt-get -qq -o "Dir::Etc::SourceList=$folder/sources.list" -o Dir::Etc::SourceParts=-
    -o "Dir::State::Lists=$folder/lists" -o "Dir::Cache=$folder")
"${apt[@]}" update
"${apt[@]}" download etcd-server=3.5.30-2
dpkg -x ./*.deb .

for n in 1 2; do
    at=http://127.83.1.$n
    timeout 90 usr/bin/etcd --name "m$n" --{listen,advertise}"-client-urls=$at:2379" \
        --{listen,initial-advertise}"-peer-urls=$at:2380" \
        --initial-cluster m1=http://127.83.1.1:2380,m2=http://127.83.1.2:2380 2>/dev/null &
done
second=$!
ask() { curl -s --noproxy '*' -m 30 -o answer -w '%{http_code} ' "http://127.83.1.1:2379/v3/$1" -d "${@:2}"; }
user='{"name": "root", "password": "an-example"}'
{
    ask auth/user/add "$user" --retry 20 --retry-all-errors --retry-delay 1
    ask auth/role/add '{"name": "root"}'
    ask auth/user/grant '{"user": "root", "role": "root"}'
    ask auth/enable '{}'
    ask auth/authenticate "$user"
} >/dev/null
token=$(python3 -c 'import json; print(json.load(open("answer"))["token"])')
kill "$second"; wait "$second" || true
seen=$(ask maintenance/status '{}'; ask auth/authenticate "$user"; ask maintenance/status '{}' -H "Authorization: $token")
echo "$seen"
[ "$seen" = "400 503 200 " ]
