name: Deploy with quorumshift
description: Starts a deployment of a service that carries a Raft cluster, or waits for another step's, and ends as it ended
author: quorumshift

inputs:
  state-machine:
    description: ARN of the state machine deploy (output Deploy of the service's stack)
    required: true
  role-to-assume:
    description: ARN of the role to assume through OIDC (output GitHubRole of the stack); leave it out if an earlier step has set up credentials
    default: ""
  region:
    description: AWS region
    required: true
  task-definition:
    description: "What to deploy: current, previous, family:revision, a revision's ARN, or the path of a JSON file to register"
    default: ""
  pinned-image:
    description: "true: the task-definition file already has the right image, so don't warn that it may not be the pushed commit's"
    default: ""
  apply-settings:
    description: "true: deploy the task settings that a stack update left pending, with the serving image unless you set image or source"
    default: ""
  every-node:
    description: "true: with a service for each node, the others get what task-definition changes in the first"
    default: ""
  image:
    description: "What to deploy: an image, by tag or digest; everything else comes from task-definition, or from the live revision"
    default: ""
  source:
    description: "What to deploy: a commit that CodeBuild builds first, as owner/name@commit; everything else comes from task-definition, or from the live revision"
    default: ""
  description:
    description: Why you deploy, such as a commit message; its first line is kept, up to 200 characters
    default: ""
  deployment-config:
    description: "How traffic moves: the name of a CodeDeploy configuration, or a strategy of ECS; the service's own by default"
    default: ""
  irreversible:
    description: "true: the old version cannot read what the new one stores, so there is no way back; the service's own setting by default"
    default: ""
  override-freeze:
    description: Why it is deployed although nothing new should be deployed now (deployment.freeze)
    default: ""
  ignore-firing-alarms:
    description: "true: ignore the alarms that are already firing, to deploy a fix; any other alarm still triggers a rollback"
    default: ""
  allow-degraded:
    description: "true: for blue/green, deploy even if old nodes are missing or unhealthy; a quorum is still required"
    default: ""
  when-busy:
    description: "What to do if another deployment is running: fail (the default), skip, or replace, which rolls the other one back first"
    default: ""
  wait:
    description: "Deploy nothing, and wait for the guard's verdict on another step: before in a step ahead of that one, after in a step behind it"
    default: ""
  outcome:
    description: "With wait: after, the outcome of the step that deploys"
    default: ""
  skip-queue:
    description: "With wait: before, true continues immediately even if another deployment is running. This is automatic while the cluster is down"
    default: ""
  role-duration-seconds:
    description: How long the credentials last, and so how long the job can follow the deployment; the stack's role allows six hours
    default: "14400"

outputs:
  execution-arn:
    description: ARN of the execution, set as soon as it has started
    value: ${{ steps.follow.outputs.execution-arn }}
  ending:
    description: "How it ended: deployed, rolledBack, refused, skipped, failed, stopped, or timedOut"
    value: ${{ steps.follow.outputs.ending }}
  task-definition:
    description: ARN of the revision that was deployed, or should have been
    value: ${{ steps.follow.outputs.task-definition }}
  deployment-id:
    description: Id of the deployment, if one was created
    value: ${{ steps.follow.outputs.deployment-id }}
  report:
    description: "Path of a page that shows the whole deployment, as one HTML file; a later step can keep it"
    value: ${{ steps.follow.outputs.report }}

runs:
  using: composite
  steps:
    - name: Assume the role
      if: inputs.role-to-assume != ''
      uses: aws-actions/configure-aws-credentials@e6de054238d6b7531b4efff3b6587d9aade6a06c # v6.2.3
      with:
        role-to-assume: ${{ inputs.role-to-assume }}
        aws-region: ${{ inputs.region }}
        role-duration-seconds: ${{ inputs.role-duration-seconds }}
    - name: Deploy and follow
      id: follow
      shell: bash
      env:
        AWS_REGION: ${{ inputs.region }}
        AWS_DEFAULT_REGION: ${{ inputs.region }}
        QUORUMSHIFT_HOME: ${{ github.action_path }}
        QUORUMSHIFT_STATE_MACHINE: ${{ inputs.state-machine }}
        QUORUMSHIFT_TASK_DEFINITION: ${{ inputs.task-definition }}
        QUORUMSHIFT_IMAGE: ${{ inputs.image }}
        QUORUMSHIFT_PINNED_IMAGE: ${{ inputs.pinned-image }}
        QUORUMSHIFT_SOURCE: ${{ inputs.source }}
        QUORUMSHIFT_DESCRIPTION: ${{ inputs.description }}
        QUORUMSHIFT_DEPLOYMENT_CONFIG: ${{ inputs.deployment-config }}
        QUORUMSHIFT_IRREVERSIBLE: ${{ inputs.irreversible }}
        QUORUMSHIFT_OVERRIDE_FREEZE: ${{ inputs.override-freeze }}
        QUORUMSHIFT_APPLY_SETTINGS: ${{ inputs.apply-settings }}
        QUORUMSHIFT_EVERY_NODE: ${{ inputs.every-node }}
        QUORUMSHIFT_IGNORE_FIRING_ALARMS: ${{ inputs.ignore-firing-alarms }}
        QUORUMSHIFT_ALLOW_DEGRADED: ${{ inputs.allow-degraded }}
        QUORUMSHIFT_WHEN_BUSY: ${{ inputs.when-busy }}
        QUORUMSHIFT_WAIT: ${{ inputs.wait }}
        QUORUMSHIFT_OUTCOME: ${{ inputs.outcome }}
        QUORUMSHIFT_SKIP_QUEUE: ${{ inputs.skip-queue }}
      # -P: Python imports nothing from the job's own checkout. exec: when the job is cancelled, the
      # runner's signal reaches Python, not a shell that waits for it.
      run: |
        if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then
          echo "::error title=quorumshift::Python 3.11 or newer is needed; use ubuntu-24.04, or set Python up in an earlier step"
          exit 2
        fi
        PYTHONPATH="$QUORUMSHIFT_HOME" exec python3 -P -m quorumshift.cli.action
