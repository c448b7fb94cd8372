# The gate: the same command as on a developer's machine.
name: ci

on:
  push:
    branches: [main]
  pull_request:

permissions: {}

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    name: make test
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read # to check the code out
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: make test

  # The README's line and the main job, as a new user of each system runs them.
  install:
    name: install on ${{ matrix.system }}
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    permissions:
      contents: read # to check the code out
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - if: runner.os != 'Windows'
        run: make dist
      - name: Install, write the templates, and rehearse
        run: |
          url=$(python -c 'import pathlib; print(pathlib.Path.cwd().as_uri(), end="")')
          cd ..
          python -m venv installed
          PATH="$PWD/installed/bin:$PWD/installed/Scripts:$PATH"
          python -m pip install --upgrade pip # an older one refuses a file URL without a host
          pip install "quorumshift[rehearsal] @ git+$url"
          mkdir orders && cd orders
          quorumshift --help
          quorumshift init --server etcd
          quorumshift synth
          quorumshift package
          if [ "$RUNNER_OS" = Linux ]; then
            quorumshift rehearse
          else
            (quorumshift rehearse 2>&1 || true) | grep 'rehearsals need Linux'
          fi
