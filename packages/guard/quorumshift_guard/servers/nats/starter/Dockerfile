# The official NATS image. Upgrade by one minor release at a time.
FROM public.ecr.aws/docker/library/nats:2.15.1-alpine
COPY start-server /usr/local/bin/

# The server keeps its data in the working directory.
RUN chmod 755 /usr/local/bin/start-server \
    && install -d -o 65532 -g 65532 -m 700 /var/lib/nats
USER 65532:65532
WORKDIR /var/lib/nats
COPY nats.conf /etc/nats/nats.conf
ENV NATS_CONFIG=/etc/nats/nats.conf
ENTRYPOINT ["start-server"]
