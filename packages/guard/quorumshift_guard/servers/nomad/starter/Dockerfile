# The official Nomad image. Upgrade by at most two releases at a time.
FROM hashicorp/nomad:1.11.3
COPY start-server /usr/local/bin/

# The server keeps its configuration and its data in the working directory.
RUN chmod 755 /usr/local/bin/start-server \
    && mkdir -p /nomad && chown 65532:65532 /nomad
USER 65532:65532
WORKDIR /nomad
ENTRYPOINT ["start-server"]
