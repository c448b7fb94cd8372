#!/usr/bin/env bash
# Usage: etcds.sh MINOR...
# Tests the etcd adapter and the launcher against each of these minor versions of etcd.
set -euo pipefail
cd "$(dirname "$0")/.."

for minor in "$@"; do
    bash scripts/servers.sh "etcd-$minor"
    echo "etcd $minor"
    if [ "$minor" = 3.4 ]; then # 3.4 is unsupported, so only test that it's rejected
        QUORUMSHIFT_TEST_ETCD=$QUORUMSHIFT_TEST_SERVERS/etcd-3.4/bin/etcd .venv/bin/pytest \
            tests/servers/etcd/test_unsupported_setups.py -k real_etcd_passes_the_health_check_only_from_version_3_5
    else
        path=$(.venv/bin/python -c "from tests.etcd_releases import build_path; print(build_path('$minor'))")
        PATH=$path .venv/bin/pytest --suite all -n 3 tests/servers -k etcd
        PATH=$path .venv/bin/pytest --suite all -n 3 tests/launcher
    fi
done
