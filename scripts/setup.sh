#!/bin/sh
# Usage: setup.sh GROUP...
# Installs these dependency groups from pyproject.toml into .venv. All output goes to stderr, so that
# it doesn't mix with the output of the command that a make target runs next.
set -eu
exec >&2
cd "$(dirname "$0")/.."

sh scripts/uv.sh --version >/dev/null # fails early if uv is unavailable or Python is too old

case " $* " in *" rehearsal "*)
    if [ "$(uname -s)" != Linux ]; then
        echo "quorumshift: rehearsals and tests need Linux, and this is $(uname -s); use a virtual machine."
        exit 1
    fi
    if ! python3 -c 'import platform, sys; sys.exit(platform.libc_ver()[0] != "glibc")'; then
        echo "quorumshift: rehearsals and tests need a Linux with glibc; this one has another C library."
        exit 1
    fi
esac

groups=""
for group in "$@"; do groups="$groups --group $group"; done
# --inexact keeps the groups that other make targets installed.
# shellcheck disable=SC2086 # $groups must split into arguments, and group names have no spaces
exec sh scripts/uv.sh sync --quiet --locked --inexact --no-default-groups $groups
