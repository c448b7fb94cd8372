# Deploys when you push to the branch below. Run it manually on that branch to deploy or to roll back.
# See `quorumshift manual github-actions`.
name: deploy

on:
  push:
    branches: [release]
  workflow_dispatch:
    inputs:
      action:
        description: >-
          First choose the branch that deploys, above. Then deploy what you enter below, deploy the
          branch's latest commit, or roll back to the previous release
        type: choice
        options: [deploy, deploy-commit, rollback]
        default: deploy
      task-definition:
        description: >-
          The task definition (current, previous, family:revision or an ARN). Defaults to current
        type: string
      every-node:
        description: Copy the task definition's changes to every node's service
        type: boolean
      image:
        description: The tag or digest of an image to deploy
        type: string
      description:
        description: A note about why you are deploying
        type: string
      deployment-config:
        description: How to shift traffic. Defaults to the service's setting
        type: string
      ignore-firing-alarms:
        description: Ignore the alarms that are already firing, to deploy a fix
        type: boolean
      allow-degraded:
        description: Deploy even if old nodes are missing or unhealthy
        type: boolean
      accept-data-loss:
        description: Continue even if the new tasks lack data that the old ones have
        type: boolean
      skip-pre-deploy:
        description: Skip the pre-deploy steps. Allowed only if the image is unchanged
        type: boolean

permissions: {}

# Run one deployment at a time. A new run waits instead of cancelling the current one.
concurrency:
  group: ${{ github.workflow }}
  cancel-in-progress: false

jobs:
  deploy:
    name: deploy
    runs-on: ubuntu-24.04
    # environment: production # only if github.environment names it
    timeout-minutes: 240 # the credentials expire after four hours
    permissions:
      contents: read # to check out the code
      id-token: write # to assume the role
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      # quorumshift keeps a copy of its action in your repository, so the checkout must come first.
      - uses: ./ # zizmor: ignore[self-repository] self-hosted runners may lack the newer syntax
        id: deploy
        with:
          config: quorumshift.toml
          from-event: true # deploy the pushed commit, or what a manual run's form says
          # `quorumshift install` fills in these three.
          state-machine: ""
          role-to-assume: ""
          region: ""
      # Upload the HTML report. Anyone with read access to the repository can open it.
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: ${{ !cancelled() && steps.deploy.outputs.report != '' }}
        with:
          path: ${{ steps.deploy.outputs.report }}
          archive: false
