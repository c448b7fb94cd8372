# Deploys when you push to the release branch. Run it manually to deploy or to roll back.
# See `quorumshift manual github-actions`.
# In quorumshift.toml, build.repository and github.repository must both name this repository.
name: deploy-orders

on:
  push:
    branches: [release]
  workflow_dispatch:
    inputs:
      action:
        description: Deploy what you enter below, or roll back to the previous release
        type: choice
        options: [deploy, rollback]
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
      - name: Choose the configuration file, and what a push deploys
        id: push
        env:
          # The path of this environment's configuration file, such as production.toml. If this is
          # empty, the workflow uses ./quorumshift.toml if it exists.
          CONFIG: "quorumshift.toml"
          # A push deploys this task definition file if it exists.
          OPTIONAL_TASK_DEFINITION: "task-definition.json"
          # The path of a file that must exist instead, such as .aws/task-definition.json.
          TASK_DEFINITION: ""
          # Set this to true to deploy the image that the task definition names, such as a
          # third-party server's, instead of the pushed commit's image.
          PINNED_IMAGE: false
          ACTION: ${{ inputs.action }}
          TARGET: ${{ inputs.task-definition || inputs.image }}
        run: |
          # Refuse a commit that needs a stack update first, for example to add a migration.
          if [ -e quorumshift.toml ] || [ -n "$CONFIG" ]; then
            echo "config=${CONFIG:-quorumshift.toml}"
          fi >>"$GITHUB_OUTPUT"
          if [ "$ACTION" = rollback ]; then
            if [ -n "$TARGET" ]; then
              echo "::error::A rollback takes no task definition or image. Leave both empty, or choose deploy."
              exit 2
            fi
            echo "task-definition=previous" >>"$GITHUB_OUTPUT"
          fi
          if [ "$GITHUB_EVENT_NAME" = workflow_dispatch ]; then
            exit 0 # a manual run deploys its own inputs
          fi
          file=${TASK_DEFINITION:-${OPTIONAL_TASK_DEFINITION:-task-definition.json}}
          if [ -e "$file" ] || [ -n "$TASK_DEFINITION" ] || [ "$PINNED_IMAGE" = true ]; then
            echo "task-definition=$file"
            echo "every-node=true"
          fi >>"$GITHUB_OUTPUT"
          if [ "$PINNED_IMAGE" = true ]; then
            echo "pinned-image=true"
          else
            # CodeBuild builds the commit if the configuration sets build.repository. Otherwise,
            # your own build must have pushed an image that is tagged with the commit's SHA.
            echo "commit=$GITHUB_REPOSITORY@$GITHUB_SHA"
          fi >>"$GITHUB_OUTPUT"
      - uses: <owner>/quorumshift@<commit>
        id: deploy
        with:
          state-machine: ${{ vars.STATE_MACHINE_ARN }} # `quorumshift install` fills this in
          role-to-assume: ${{ vars.AWS_ROLE_ARN }} # `quorumshift install` fills this in
          region: ${{ vars.AWS_REGION }} # `quorumshift install` fills this in
          config: ${{ steps.push.outputs.config }}
          commit: ${{ steps.push.outputs.commit }}
          task-definition: ${{ steps.push.outputs.task-definition || inputs.task-definition }}
          every-node: ${{ steps.push.outputs.every-node || inputs.every-node }}
          image: ${{ inputs.image }}
          pinned-image: ${{ steps.push.outputs.pinned-image }}
          description: ${{ inputs.description || github.event.head_commit.message }}
          deployment-config: ${{ inputs.deployment-config }}
          ignore-firing-alarms: ${{ inputs.ignore-firing-alarms }}
          allow-degraded: ${{ inputs.allow-degraded }}
          skip-pre-deploy: ${{ inputs.skip-pre-deploy }}
      # Upload the HTML report. Anyone with read access to the repository can open it.
      - uses: actions/upload-artifact@cf430e030ddbb5b0abf93d22962f4752f3646cd9 # v7.0.2
        if: ${{ !cancelled() && steps.deploy.outputs.report != '' }}
        with:
          path: ${{ steps.deploy.outputs.report }}
          archive: false
