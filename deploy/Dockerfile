# An image of warmlog serve. Build it in the root of the repository: see README.md beside this file.
# Buildah and Podman have no default registry.
ARG GO_IMAGE=docker.io/library/golang:1.26
FROM ${GO_IMAGE} AS build
WORKDIR /src
COPY . .
RUN CGO_ENABLED=0 go build -ldflags=-s -o /out/warmlog ./cmd/warmlog && mkdir -p /volume/data

FROM scratch
COPY --from=build /out/warmlog /src/LICENSE /
# An archive in S3 needs the root certificates.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown=65532:65532 /volume/ /
USER 65532:65532
VOLUME /data
# name service, clients, other brokers with --self or --ha, status page and /readyz
EXPOSE 9876 10911 10912 8080
# Other machines can reach these ports, so the broker starts only with --admin-file, or with --trusted-network.
ENTRYPOINT ["/warmlog", "serve", "--dir=/data", "--name-service=:9876", "--listen=:10911", "--http=:8080"]
