#!/bin/sh
# Translates the buildspec's Docker commands to buildah. It contacts only the loopback $REGISTRY.
set -eu
command=$1
shift
case $command in
build)
    # shellcheck disable=SC2086 # $VOLUMES must split into arguments
    exec buildah build --pull-never --format docker ${MACHINE:+--arch "$MACHINE"} ${VOLUMES-} "$@"
    ;;
pull) exec buildah pull --policy always "$@" ;;
image) exec buildah inspect --type image --format "{{with .Docker}}$3{{end}}" "$4" ;;
login)
    case $* in
    *" $REGISTRY") exec buildah login --tls-verify=false "$@" ;;
    *.ecr.*) exec buildah login --tls-verify=false "$1" "$2" "$3" "$REGISTRY/$4" ;;
    *) exec buildah login --tls-verify=false "$@" "$REGISTRY/docker-hub" ;;
    esac
    ;;
push)
    # ECR is both a registry and an API, so copy the registry's manifest to the simulated API.
    buildah push --quiet --digestfile "$HOME/digest" "$1"
    digest=$(cat "$HOME/digest")
    manifest=$(find "$HOME/registry" -path "*/blobs/*/${digest#sha256:}/data")
    aws ecr put-image --repository-name "$REPOSITORY" --image-tag "${1##*:}" \
        --image-digest "$digest" --image-manifest "file://$manifest" >/dev/null
    ;;
*)
    echo "docker $command is not supported" >&2
    exit 2
    ;;
esac
