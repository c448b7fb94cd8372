name: Deploy with quorumshift
description: >-
  Deploy a Raft cluster on Amazon ECS, or wait for another step's deployment, and report the result.
author: quorumshift

inputs:
  state-machine:
    description: The ARN of the deploy state machine, from the stack's Deploy output.
    required: true
  role-to-assume:
    description: >-
      The ARN of the IAM role to assume through OIDC, from the stack's GitHubRole output. Omit it if
      an earlier step has configured AWS credentials.
    default: ""
  region:
    description: The AWS Region of the state machine.
    required: true
  config:
    description: >-
      The path of this service's quorumshift.toml. A blue/green deployment of a new version is
      refused if the file has a safeguard, such as a migration, that the deployed stacks lack. In
      either mode, a new image is deployed with the file's task settings, or refused until the
      stacks have them, and another environment's file can only roll a protected environment back.
      Without this input, the action compares ./quorumshift.toml and only logs a warning.
    default: ""
  from-event:
    description: >-
      Set to true to deploy the commit that was pushed, or in a manual run, what its form says. A
      commit is deployed with the file in task-definition, or else with any task-definition.json
      beside the configuration file.
    default: ""
  task-definition:
    description: >-
      The task definition to deploy: current, previous, family:revision, a revision's ARN, or the
      path of a JSON file to register. With previous, the step is skipped if this run's release
      isn't serving.
    default: ""
  pinned-image:
    description: >-
      Set to true if the task-definition file already has the right image. This turns off the
      warning that the image may not match the pushed commit. With from-event, it deploys that
      image instead of the commit's.
    default: ""
  apply-settings:
    description: >-
      Set to true to deploy the task settings that a stack update left pending. This keeps the
      serving image, unless you set image or source, or have changed service.image_tag.
    default: ""
  skip-pre-deploy:
    description: >-
      Set to true to skip the pre-deploy steps, such as a migration that fails after a rollback.
      Allowed only if the image is unchanged.
    default: ""
  every-node:
    description: >-
      If each node has its own ECS service, set to true to copy your task-definition changes to
      every node. Otherwise, the first node gets all the changes and the others get only the new
      image.
    default: ""
  image:
    description: >-
      The tag, digest or full URI of the image to deploy. The other settings come from
      task-definition, or from the current revision if that input is empty.
    default: ""
  source:
    description: >-
      A commit to build with CodeBuild and deploy, as owner/name@commit. The other settings come
      from task-definition, or from the current revision if that input is empty.
    default: ""
  commit:
    description: >-
      A commit to deploy, as owner/name@commit. If the file in the config input sets
      build.repository, this is the same as source. Otherwise, it's the same as setting image to the
      commit's SHA.
    default: ""
  description:
    description: >-
      A note about the deployment, such as a commit message. Only the first line is kept, up to 200
      characters.
    default: ""
  deployment-config:
    description: >-
      How to shift traffic: the name of a CodeDeploy deployment configuration or, with the ecs
      engine, a strategy such as canary:10%/5m. Defaults to the service's setting.
    default: ""
  irreversible:
    description: >-
      Set to true if the old version can't read the data that the new one writes. A rollback is then
      allowed only early in the deployment. Defaults to deployment.irreversible in quorumshift.toml.
    default: ""
  override-freeze:
    description: To deploy during a deployment freeze (deployment.freeze), set this to your reason.
    default: ""
  ignore-firing-alarms:
    description: >-
      Set to true to ignore the alarms that are already firing, so that you can deploy a fix. Any
      other alarm still triggers a rollback.
    default: ""
  allow-degraded:
    description: >-
      Set to true to deploy even if old nodes are missing or unhealthy, provided that they have a
      quorum. Blue/green also accepts a full database, or a service in which no task has any data.
    default: ""
  accept-data-loss:
    description: >-
      Set to true to skip the test restore of your own Raft server, and to continue even if the new
      tasks get different data than the old ones have. Whatever they lack is lost.
    default: ""
  when-busy:
    description: >-
      What to do if another deployment is running: fail (the default), skip or replace. With
      replace, the other deployment is rolled back first.
    default: ""
  wait:
    description: >-
      Wait for a guarded deployment that another step starts, instead of deploying. Use the action
      twice: with "wait: before" before that step, and with "wait: after" after it.
    default: ""
  outcome:
    description: >-
      With "wait: after", set this to the outcome of the step that deploys (steps.<id>.outcome).
    default: ""
  skip-queue:
    description: >-
      With "wait: before", set to true to continue immediately even if another deployment is
      running. This is automatic while the cluster is down.
    default: ""
  role-duration-seconds:
    description: >-
      How long the assumed role's credentials last, which limits how long the job can follow the
      deployment. The stack's role allows up to six hours.
    default: "14400"

outputs:
  execution-arn:
    description: The ARN of the Step Functions execution, set as soon as it starts.
    value: ${{ steps.follow.outputs.execution-arn }}
  ending:
    description: >-
      The deployment's result: deployed, rolledBack, refused, skipped, failed, stopped or timedOut.
    value: ${{ steps.follow.outputs.ending }}
  task-definition:
    description: The ARN of the requested task definition revision, even if the deployment failed.
    value: ${{ steps.follow.outputs.task-definition }}
  image:
    description: >-
      The deployed image's URI, pinned by digest. Empty unless the deployment succeeded and its
      revision has a digest, as it does for an image or source in the service's own repository.
    value: ${{ steps.follow.outputs.image }}
  digest:
    description: >-
      The deployed image's digest (sha256:…), without its repository. Pass it as image to deploy
      another environment's copy of the image. Empty whenever the image output is.
    value: ${{ steps.follow.outputs.digest }}
  deployment-id:
    description: The deployment's ID, if one was created.
    value: ${{ steps.follow.outputs.deployment-id }}
  report:
    description: The path of the deployment's HTML report, without account IDs, addresses or the initiator.
    value: ${{ steps.follow.outputs.report }}

runs:
  using: composite
  steps:
    - name: Look for Python 3.14 or newer
      id: found
      shell: bash
      run: |
        for name in python3 python3.15 python3.14; do
          if "$name" -I -c 'import sys; sys.exit(sys.version_info < (3, 14))' 2>/dev/null; then
            echo "python-path=$(command -v "$name")" >>"$GITHUB_OUTPUT"
            break
          fi
        done
    # This prefers the runner's tool cache to a download, and runs before the role is assumed.
    - name: Set up Python
      id: setup
      if: steps.found.outputs.python-path == ''
      uses: actions/setup-python@6d4fd22b20465ccc0f7354476588e8df7c9ca0e0 # v7.1.0
      with:
        python-version: ">=3.14"
        update-environment: false
    - name: Explain a missing Python
      if: failure() && steps.setup.outcome == 'failure'
      shell: bash
      run: echo "::error title=quorumshift::This runner has no Python 3.14 or newer, and actions/setup-python could not get one. Install it on the runner's PATH, or use a GitHub-hosted runner."
    - name: Assume the role
      id: role
      if: inputs.role-to-assume != ''
      uses: aws-actions/configure-aws-credentials@789683517d297d8e6dae7a179e3ab5483a61a739 # v6.3.3
      with:
        role-to-assume: ${{ inputs.role-to-assume }}
        aws-region: ${{ inputs.region }}
        role-duration-seconds: ${{ inputs.role-duration-seconds }}
    - name: Explain a failed sign-in
      if: failure() && steps.role.outcome == 'failure'
      shell: bash
      run: echo "::error title=quorumshift::Cannot assume the role. This job is on $GITHUB_REF of $GITHUB_REPOSITORY. For a manual run, choose the branch in build.branch under Use workflow from. Otherwise, check that build.branch and github.repository match these, including their letter case, and that github.environment matches the job's environment. After an edit, run quorumshift install."
    - name: Deploy and follow
      id: follow
      shell: bash
      env:
        AWS_REGION: ${{ inputs.region }}
        AWS_DEFAULT_REGION: ${{ inputs.region }}
        FOUND_PYTHON: ${{ steps.found.outputs.python-path }}
        SETUP_PYTHON: ${{ steps.setup.outputs.python-path }}
        QUORUMSHIFT_HOME: ${{ github.action_path }}
        QUORUMSHIFT_STATE_MACHINE: ${{ inputs.state-machine }}
        QUORUMSHIFT_CONFIG: ${{ inputs.config }}
        QUORUMSHIFT_FROM_EVENT: ${{ inputs.from-event }}
        QUORUMSHIFT_TASK_DEFINITION: ${{ inputs.task-definition }}
        QUORUMSHIFT_IMAGE: ${{ inputs.image }}
        QUORUMSHIFT_PINNED_IMAGE: ${{ inputs.pinned-image }}
        QUORUMSHIFT_SOURCE: ${{ inputs.source }}
        QUORUMSHIFT_COMMIT: ${{ inputs.commit }}
        QUORUMSHIFT_DESCRIPTION: ${{ inputs.description }}
        QUORUMSHIFT_DEPLOYMENT_CONFIG: ${{ inputs.deployment-config }}
        QUORUMSHIFT_IRREVERSIBLE: ${{ inputs.irreversible }}
        QUORUMSHIFT_OVERRIDE_FREEZE: ${{ inputs.override-freeze }}
        QUORUMSHIFT_APPLY_SETTINGS: ${{ inputs.apply-settings }}
        QUORUMSHIFT_SKIP_PRE_DEPLOY: ${{ inputs.skip-pre-deploy }}
        QUORUMSHIFT_EVERY_NODE: ${{ inputs.every-node }}
        QUORUMSHIFT_IGNORE_FIRING_ALARMS: ${{ inputs.ignore-firing-alarms }}
        QUORUMSHIFT_ALLOW_DEGRADED: ${{ inputs.allow-degraded }}
        QUORUMSHIFT_ACCEPT_DATA_LOSS: ${{ inputs.accept-data-loss }}
        QUORUMSHIFT_WHEN_BUSY: ${{ inputs.when-busy }}
        QUORUMSHIFT_WAIT: ${{ inputs.wait }}
        QUORUMSHIFT_OUTCOME: ${{ inputs.outcome }}
        QUORUMSHIFT_SKIP_QUEUE: ${{ inputs.skip-queue }}
      # -P stops Python from importing modules from the job's checkout. exec replaces the shell, so
      # that Python receives the runner's signal when the job is cancelled.
      run: |
        if [ -n "$SETUP_PYTHON" ]; then # outside the default tool cache, it can't find its libpython
          export LD_LIBRARY_PATH="${SETUP_PYTHON%/bin/*}/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
        fi
        modules="$QUORUMSHIFT_HOME" # quorumshift's own repository has them as folders
        [ -d "$modules/quorumshift" ] || modules+=/quorumshift.zip
        if [ ! -e "$modules" ]; then
          echo "::error title=quorumshift::This commit lacks $modules. Run quorumshift install, and commit the whole folder with git add --force."
          exit 2
        fi
        PYTHONPATH="$modules:$QUORUMSHIFT_HOME/packages/guard" \
          exec "${FOUND_PYTHON:-$SETUP_PYTHON}" -P -m quorumshift.cli.action
