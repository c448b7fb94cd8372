FROM public.ecr.aws/docker/library/rust:1.100-slim-trixie AS build
WORKDIR /build
COPY Cargo.toml Cargo.lock ./
COPY quorumshift quorumshift
COPY src src
RUN cargo build --release --locked

FROM public.ecr.aws/docker/library/debian:trixie-slim
COPY --from=build /build/target/release/kv /usr/local/bin/kv
EXPOSE 8080
USER 65532:65532
ENTRYPOINT ["kv"]
