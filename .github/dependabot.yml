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
