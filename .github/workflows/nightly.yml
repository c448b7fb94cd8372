# Every test, also the slow ones that the gate leaves out.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions: {}

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  test-full:
    name: make test-full
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # scripts/servers.sh needs Debian and conda, and a rehearsal needs user namespaces.
    container:
      image: public.ecr.aws/docker/library/python:3.11-bookworm # zizmor: ignore[unpinned-images] it has no secret
      options: --init --privileged
      volumes: ["/usr/share/miniconda:/usr/share/miniconda"]
    permissions:
      contents: read # to check the code out
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
          fetch-depth: 0 # the test of an upgrade deploys the last release first
      - run: apt-get update && apt-get install -y --no-install-recommends chromium
      - run: git config --system safe.directory '*' # the checkout belongs to the runner's user
      - run: PATH=$PATH:/usr/share/miniconda/condabin make test-full
