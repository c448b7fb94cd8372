# Runs every test, with one job for each part in tests/parts/table.py.
name: parts

on: workflow_call

permissions: {}

jobs:
  part:
    name: ${{ matrix.part }}
    strategy:
      fail-fast: false
      matrix:
        part:
          - unit
          - crash
          - simulation
          - models
          - aws
          - packages
          - etcd
          - blue-green
          - rolling
          - older-releases
          - etcd-clients
          - build
          - snaketron
          - opentofu
          - zookeeper
          - nats
          - consul
          - nomad
          - vault
          - rabbitmq
          - opensearch
          - elasticsearch
          - kafka
          - patroni
          - valkey
          - mongodb
          - hazelcast
          - keycloak
          - rust
          - go
    runs-on: ubuntu-24.04
    timeout-minutes: 120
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
          fetch-depth: 0 # the upgrade test deploys an earlier release first
      - run: git config --system safe.directory '*' # the checkout belongs to the runner's user
      - run: PATH=$PATH:/usr/share/miniconda/condabin make test-full
        env:
          PART: ${{ matrix.part }}
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: failure()
        with:
          name: logs-${{ matrix.part }}
          path: build/test-logs
