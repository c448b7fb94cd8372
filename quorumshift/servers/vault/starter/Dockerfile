# The unmodified Vault. To upgrade it, change this version; `quorumshift manual vault` says how to deploy that.
FROM hashicorp/vault:2.0.1

USER root
# A copy has no file capability. With IPC_LOCK, which Fargate cannot give, Vault would not start.
RUN cp /bin/vault /usr/local/bin/vault
COPY --chmod=755 vault-task.sh /usr/local/bin/vault-task

# Vault keeps its data in the working directory.
RUN install -d -o vault -g vault -m 700 /vault/raft
USER vault
WORKDIR /vault/raft
ENTRYPOINT ["vault-task"]
CMD ["server"]
