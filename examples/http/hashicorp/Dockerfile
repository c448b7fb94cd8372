FROM public.ecr.aws/docker/library/golang:1.27-trixie AS build
WORKDIR /build
COPY go.mod go.sum *.go ./
COPY quorumshift quorumshift
RUN CGO_ENABLED=0 go build -o node .

# This image has curl, which the container's health check needs.
FROM public.ecr.aws/docker/library/buildpack-deps:trixie-curl
COPY --from=build /build/node /usr/local/bin/node
USER 65532:65532
ENTRYPOINT ["node"]
