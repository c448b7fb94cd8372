# Deploys on a push to release, and by hand. Needs three variables of the environment "production":
# AWS_REGION, AWS_ROLE_ARN (output GitHubRole of the stack) and STATE_MACHINE_ARN (output Deploy).
# Without the two ARNs the deployment is skipped. See docs/reference/github-actions.md
# In quorumshift.toml, build.repository and github.repository must both name this repository.
name: deploy

on:
  push:
    branches: [release]
  workflow_dispatch:
    inputs:
      task-definition:
        description: "current, previous, family:revision, or an ARN; the default is current"
        type: string
      every-node:
        description: With a service for each node, all get what the task definition changes
        type: boolean
      image:
        description: An image, by tag or digest, instead of a task definition
        type: string
      description:
        description: Why you deploy, for people
        type: string
      deployment-config:
        description: How traffic moves; the default is the service's own configuration
        type: string
      ignore-firing-alarms:
        description: Ignore the alarms that are already firing, to deploy a fix
        type: boolean
      allow-degraded:
        description: Deploy even if old nodes are missing or unhealthy
        type: boolean

permissions: {}

# One deployment at a time. The next run waits, and never cancels the one that runs.
concurrency:
  group: ${{ github.workflow }}
  cancel-in-progress: false

jobs:
  deploy:
    name: deploy
    runs-on: ubuntu-24.04
    environment: production
    timeout-minutes: 240 # as long as the credentials last
    permissions:
      contents: read # to check the repository out
      id-token: write # to assume the role
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - name: Choose what a push deploys
        id: push
        if: github.event_name == 'push'
        env:
          # Set this to true to deploy the image that task-definition.json names, such as a
          # third-party server's, instead of the pushed commit's image.
          PINNED_IMAGE: false
        run: |
          if [ -e task-definition.json ] || [ "$PINNED_IMAGE" = true ]; then
            echo "task-definition=task-definition.json"
            echo "every-node=true"
          fi >>"$GITHUB_OUTPUT"
          if [ "$PINNED_IMAGE" = true ]; then
            echo "pinned-image=true"
          elif grep -qs '^ *\[build\]' quorumshift.toml; then
            echo "source=$GITHUB_REPOSITORY@$GITHUB_SHA"
          else
            echo "image=$GITHUB_SHA" # your own build has pushed this tag
          fi >>"$GITHUB_OUTPUT"
      # Another repository names this one's commit here, in place of ./. zizmor would have the
      # newer way to write "this repository", which self-hosted runners need not know yet.
      - uses: ./ # zizmor: ignore[self-repository]
        id: deploy
        # The condition of a job cannot read the variables of its environment.
        if: vars.STATE_MACHINE_ARN || vars.AWS_ROLE_ARN
        with:
          state-machine: ${{ vars.STATE_MACHINE_ARN }}
          role-to-assume: ${{ vars.AWS_ROLE_ARN }}
          region: ${{ vars.AWS_REGION }}
          source: ${{ steps.push.outputs.source }}
          task-definition: ${{ steps.push.outputs.task-definition || inputs.task-definition }}
          every-node: ${{ steps.push.outputs.every-node || inputs.every-node }}
          image: ${{ steps.push.outputs.image || inputs.image }}
          pinned-image: ${{ steps.push.outputs.pinned-image }}
          description: ${{ inputs.description || github.event.head_commit.message }}
          deployment-config: ${{ inputs.deployment-config }}
          ignore-firing-alarms: ${{ inputs.ignore-firing-alarms }}
          allow-degraded: ${{ inputs.allow-degraded }}
      - if: steps.deploy.outcome == 'skipped'
        run: echo "::warning::Nothing was deployed. Set the variables of docs/reference/github-actions.md in the environment production."
      # The page of the deployment, which anybody who may read the repository can open.
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: ${{ !cancelled() && steps.deploy.outputs.report != '' }}
        with:
          path: ${{ steps.deploy.outputs.report }}
          archive: false
