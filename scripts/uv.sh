#!/bin/sh
# Runs uv in the repository root, and downloads it first if no suitable version is installed.
set -eu
cd "$(dirname "$0")/.."

if ! command -v python3 >/dev/null; then
    echo "quorumshift: Python 3.14 or newer is needed, and there is no python3 on the PATH." >&2
    exit 1
fi
python3 - <<'PYTHON'
import platform, sys
if sys.version_info < (3, 14):
    sys.exit("quorumshift: Python 3.14 or newer is needed; python3 is %s." % platform.python_version())
PYTHON

uv=.tools/uv
if [ ! -x "$uv" ]; then
    # An older uv may be unable to read uv.lock, so require at least the version pinned there.
    if command -v uv >/dev/null && python3 scripts/get_uv.py --accepts "$(uv --version)"; then
        uv=$(command -v uv)
    else
        echo "quorumshift: fetching uv" >&2
        python3 scripts/get_uv.py "$uv"
    fi
fi

# Name the interpreter, so that a newer Python than .python-version's works too. Reuse the one in
# .venv, because uv would otherwise recreate .venv and lose the groups that other targets installed.
python=.venv/bin/python
"$python" -c "" 2>/dev/null || python=$(python3 -c 'import sys; print(sys.executable)')
UV_PYTHON=$python UV_PYTHON_DOWNLOADS=never exec "$uv" "$@"
