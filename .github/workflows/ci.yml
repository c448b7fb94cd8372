# Runs the checks, the quick suite and the extended suite. .ci/run does the same locally.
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
    name: make test on Python ${{ matrix.python }}
    strategy:
      fail-fast: false
      matrix:
        python: ["3.14", "3.15"]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: read # to check out the code
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version: ${{ matrix.python }}
      - run: make check
      - run: make test
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: failure()
        with:
          name: logs-${{ matrix.python }}
          path: |
            build/test-logs
            /tmp/pytest-of-*/**/*.log
            /tmp/quorumshift-rehearsal-*/**/*.log

  seams:
    name: make test-seams
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    # scripts/servers.sh needs Debian and conda, and some servers need user namespaces.
    container:
      image: public.ecr.aws/docker/library/python:3.14-bookworm # zizmor: ignore[unpinned-images] this job uses no secrets
      options: --init --privileged
      volumes: ["/usr/share/miniconda:/usr/share/miniconda"]
    permissions:
      contents: read # to check out the code
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: git config --system safe.directory '*' # the checkout belongs to the runner's user
      - run: PATH=$PATH:/usr/share/miniconda/condabin make test-seams
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: failure()
        with:
          name: logs-seams
          path: build/test-logs

  # Installs quorumshift from a git URL on each operating system, and runs a new user's first commands.
  install:
    name: install on ${{ matrix.system }}
    strategy:
      fail-fast: false
      matrix:
        system: [ubuntu-24.04, ubuntu-24.04-arm, macos-15, windows-2025]
    runs-on: ${{ matrix.system }}
    timeout-minutes: 30
    permissions:
      contents: read # to check out the code
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - if: runner.os != 'Windows'
        run: make dist
      - name: Install, write the templates, and rehearse
        run: |
          url=$(python -c 'import pathlib; print(pathlib.Path.cwd().as_uri(), end="")')
          cd ..
          python -m venv installed
          PATH="$PWD/installed/bin:$PWD/installed/Scripts:$PATH"
          python -m pip install --upgrade pip # older versions reject a file URL without a host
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
