# Runs every test and the crash matrix with new seeds, and checks for vulnerable dependencies.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions: {}

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  parts:
    name: parts
    permissions:
      contents: read # to check out the code
    uses: ./.github/workflows/parts.yml # zizmor: ignore[self-repository] see deploy.yml

  audit:
    name: audit
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: read # to check out the code
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - run: make audit

  soak:
    name: soak of ${{ matrix.engine }}
    strategy:
      fail-fast: false
      matrix:
        engine: [codedeploy, ecs, rolling, declared]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read # to check out the code
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
        with:
          python-version-file: .python-version
      - shell: bash # enables pipefail, so that tee doesn't hide a failure
        run: make soak ARGS="--engine $ENGINE --jobs 4 --schedules 2000 --first $((GITHUB_RUN_NUMBER * 2000))" 2>&1 | tee soak.log
        env:
          ENGINE: ${{ matrix.engine }}
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: failure()
        with:
          name: soak-${{ matrix.engine }}
          path: soak.log
