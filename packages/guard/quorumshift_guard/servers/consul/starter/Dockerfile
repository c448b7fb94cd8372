# The official Consul image. Upgrade by at most two releases at a time.
FROM hashicorp/consul:1.22.7
COPY start-server /usr/local/bin/
RUN chmod 755 /usr/local/bin/start-server

# The server keeps its configuration and its data in the working directory.
USER consul
WORKDIR /consul
ENTRYPOINT ["start-server"]
