# The official Vault image. To upgrade, change this tag and follow `quorumshift manual vault`.
FROM hashicorp/vault:2.0.1

USER root
# Copying the binary drops its IPC_LOCK file capability. Fargate can't grant that capability, so the
# original binary wouldn't start.
RUN cp /bin/vault /usr/local/bin/vault
# Each task issues its own TLS certificate when it starts.
RUN apk add --no-cache openssl
COPY vault-task.sh /usr/local/bin/vault-task

# Vault keeps its data in the working directory.
RUN chmod 755 /usr/local/bin/vault-task \
    && install -d -o vault -g vault -m 700 /vault/raft
USER vault
WORKDIR /vault/raft
ENTRYPOINT ["vault-task"]
CMD ["server"]
