#!/bin/sh
# Starts Vault on this task's IP address, or runs the health check. retry_join and node_id are left
# unset, so every task is a new member that waits for quorumshift to join it to the cluster.
#
# VAULT_LOCAL_CONFIG: additional configuration, in HCL.
# QUORUMSHIFT_TLS_CA, QUORUMSHIFT_TLS_CA_KEY: the CA that signs this task's certificate. The stack
#   passes them if raft.secure is set.
# VAULT_TLS_CERTIFICATE, VAULT_TLS_KEY: your own certificate instead, as secrets in PEM format.
set -eu
umask 077

if [ "${1:-}" = health ]; then
    # Pass even if Vault is sealed, waiting to join or without a quorum, because a task that ECS
    # stops loses its data. Fail once the member is removed, because it can never vote again.
    codes='standbyok=true&sealedcode=200&uninitcode=200&haunhealthycode=200'
    exec wget -q -O /dev/null -T 4 --no-check-certificate "$(cat url)/v1/sys/health?$codes"
fi

address=$(wget -q -O - "$ECS_CONTAINER_METADATA_URI_V4" |
    sed -n 's/.*"IPv4Addresses": *\[ *"\([0-9.]*\)".*/\1/p')
: "${address:?the task metadata has no IPv4 address}"

if [ -n "${QUORUMSHIFT_TLS_CA:-}" ]; then
    printf '%s\n' "$QUORUMSHIFT_TLS_CA" "$QUORUMSHIFT_TLS_CA_KEY" >ca.pem
    # A task can't renew its certificate, and the key is lost when the task stops.
    openssl req -x509 -noenc -days 3650 -config /dev/null -CA ca.pem -CAkey ca.pem \
        -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key.pem -out certificate.pem \
        -subj /O=quorumshift -addext "subjectAltName=IP:$address,DNS:$QUORUMSHIFT_PEERS" \
        -addext extendedKeyUsage=serverAuth -addext basicConstraints=critical,CA:FALSE
    rm ca.pem
elif [ -n "${VAULT_TLS_CERTIFICATE:-}" ]; then
    printf '%s\n' "$VAULT_TLS_CERTIFICATE" >certificate.pem
    printf '%s\n' "$VAULT_TLS_KEY" >key.pem
fi
unset QUORUMSHIFT_TLS_CA_KEY VAULT_TLS_KEY

scheme=http
tls='tls_disable = true'
if [ -e key.pem ]; then
    scheme=https
    tls='tls_cert_file = "certificate.pem"
  tls_key_file = "key.pem"'
fi
echo "$scheme://$address:8200" >url

cat >vault.hcl <<END
api_addr = "$scheme://$address:8200"
cluster_addr = "https://$address:8201"
disable_mlock = true
enable_response_header_raft_node_id = true

listener "tcp" {
  address = "$address:8200"
  $tls
}

storage "raft" {
  path = "$PWD"
  performance_multiplier = 1
  autopilot_reconcile_interval = "2s"
}

# Vault reads the KMS key ID from VAULT_AWSKMS_SEAL_KEY_ID.
seal "awskms" {}

${VAULT_LOCAL_CONFIG:-}
END
exec vault "$@" -config=vault.hcl
