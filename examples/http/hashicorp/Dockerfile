FROM public.ecr.aws/docker/library/golang:1.27-trixie AS build
WORKDIR /build
COPY go.mod go.sum *.go ./
COPY quorumshift quorumshift
RUN CGO_ENABLED=0 go build -o node .

FROM public.ecr.aws/docker/library/debian:trixie-slim
COPY --from=build /build/node /usr/local/bin/node
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["node"]
