# Unmodified ZooKeeper, started by quorumshift's launcher. To upgrade, change this tag.
FROM public.ecr.aws/docker/library/zookeeper:3.9.5 AS zookeeper
RUN mv /apache-zookeeper-*-bin /opt/zookeeper && cp /conf/logback.xml /opt/zookeeper/conf/

# The launcher needs Python 3.11 or later (not in the ZooKeeper image), and openssl for TLS.
FROM public.ecr.aws/docker/library/python:3.15-slim
COPY --from=zookeeper /opt/java/openjdk /opt/java/openjdk
COPY --from=zookeeper /opt/zookeeper /opt/zookeeper
COPY launcher.pyz /usr/local/bin/quorumshift-launcher
ENV JAVA_HOME=/opt/java/openjdk PATH=$PATH:/opt/zookeeper/bin ZOO_LOG_DIR=/var/lib/quorumshift/logs

# ZooKeeper keeps its data in the working directory.
RUN chmod 755 /usr/local/bin/quorumshift-launcher \
    && install -d -o 65532 -g 65532 -m 700 /var/lib/quorumshift
USER 65532:65532
WORKDIR /var/lib/quorumshift
ENTRYPOINT ["quorumshift-launcher", "zookeeper"]
