version: 2
updates:
  # Run `make libraries` on each of these pull requests, and commit the result.
  - package-ecosystem: uv
    directory: /
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      libraries:
        update-types: [minor, patch]
        exclude-patterns: [moto] # the simulated AWS patches its internals

  # Updates the actions that the workflows and action.yml use.
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      actions:
        patterns: ["*"]

  # scripts/etcd/ is left out, because each module there pins the libraries of one etcd release.
  - package-ecosystem: gomod
    directories:
      - /examples/http/hashicorp
      - /tests/etcd_clients
      - /tests/servers/packages/porcupine
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      go:
        update-types: [minor, patch]

  - package-ecosystem: cargo
    directory: /examples/http/openraft
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      rust:
        update-types: [minor, patch]

  # When etcd's tag changes, update scripts/etcd/ in the same pull request (see CONTRIBUTING.md).
  - package-ecosystem: docker
    directories:
      - /examples/http/*
      - /packages/guard/quorumshift_guard/servers/*/starter
      - /quorumshift/servers/*/starter
      - /packages/guard/quorumshift_guard/servers/*/starter
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
