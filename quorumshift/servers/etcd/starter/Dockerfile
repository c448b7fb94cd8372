# Unmodified etcd, started by quorumshift's launcher. Before you change this tag, read `quorumshift manual etcd#upgrade`.
FROM gcr.io/etcd-development/etcd:v3.7.5 AS etcd

# The launcher needs Python 3.11 or later, and openssl for TLS.
FROM public.ecr.aws/docker/library/python:3.15-slim
COPY --from=etcd /usr/local/bin/etcd /usr/local/bin/etcdctl /usr/local/bin/etcdutl /usr/local/bin/
COPY launcher.pyz /usr/local/bin/quorumshift-launcher

# etcd keeps its data in the working directory.
RUN chmod 755 /usr/local/bin/quorumshift-launcher \
    && install -d -o 65532 -g 65532 -m 700 /var/lib/quorumshift
USER 65532:65532
WORKDIR /var/lib/quorumshift
ENTRYPOINT ["quorumshift-launcher", "etcd"]
