version: 2
updates:
  # If a library of the functions changes, add the result of `make libraries` to the pull request.
  - package-ecosystem: uv
    directory: /
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      libraries:
        update-types: [minor, patch]
        exclude-patterns: [moto] # the embedded AWS patches its internals

  # The workflows, and action.yml.
  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: weekly
    cooldown:
      default-days: 7
    groups:
      actions:
        patterns: ["*"]
