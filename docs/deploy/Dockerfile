# The image of holdfast. Build it in the top directory of the repository:
#
#     docker build -f docs/deploy/Dockerfile -t holdfast:local .

FROM rust:1.100-bookworm AS build
WORKDIR /build
COPY . .
RUN make notices
RUN cargo build --profile packaged --locked && strip --strip-debug target/packaged/holdfast

# For a published image, `--build-context files=DIRECTORY` replaces this stage, so that nothing is compiled. The
# directory has the unpacked tarballs of `make release` in amd64/ and arm64/.
FROM scratch AS files
ARG TARGETARCH
COPY --from=build /build/target/packaged/holdfast /build/target/THIRD-PARTY-LICENSES /build/LICENSE /$TARGETARCH/

FROM debian:bookworm-slim
ARG TARGETARCH
# curl runs the health check, and redis-cli is for the operator. With the certificate authorities, the subcommands can
# verify a public certificate. Debian removes old versions, so none is pinned.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install --yes --no-install-recommends ca-certificates curl redis-tools \
    && rm -rf /var/lib/apt/lists/*
COPY docs/deploy/entrypoint.sh /usr/local/bin/docker-entrypoint.sh
RUN chmod 755 /usr/local/bin/docker-entrypoint.sh \
    && ln -s docker-entrypoint.sh /usr/local/bin/redis-server \
    && ln -s docker-entrypoint.sh /usr/local/bin/valkey-server \
    && ln -s docker-entrypoint.sh /usr/local/bin/redis-sentinel \
    && ln -s docker-entrypoint.sh /usr/local/bin/valkey-sentinel \
    && ln -s /usr/bin/redis-cli /usr/local/bin/valkey-cli \
    && install -d -o 10001 -g 10001 /data
COPY --from=files /$TARGETARCH/LICENSE /$TARGETARCH/THIRD-PARTY-LICENSES /usr/share/doc/holdfast/
COPY --from=files /$TARGETARCH/holdfast /usr/local/bin/holdfast

# A number, because Kubernetes cannot check `runAsNonRoot` for a name.
USER 10001:10001
WORKDIR /data
VOLUME /data
# The journal is the default, but `save` or `appendonly no` in a mounted redis.conf would turn it off. The entry
# point withdraws this default for `--save ""`, and knows it from a user's value by the space. HOLDFAST_IMAGE_VOLUME
# tells the server that it runs in this image, and where to look for its data if a config file names another `dir`.
ENV HOLDFAST_IMAGE_VOLUME=/data \
    HOLDFAST_APPENDONLY="yes " \
    HOLDFAST_HTTP_PORT=9121 \
    HOLDFAST_HTTP_BIND="* -::*"
# Clients, HTTP, other nodes, and clients of Redis Sentinel.
EXPOSE 6379 9121 16379 26379

# With `tls-port`, the HTTP port uses HTTPS.
HEALTHCHECK --interval=10s --timeout=5s --start-period=5m \
    CMD ["sh", "-c", "url=127.0.0.1:$HOLDFAST_HTTP_PORT/healthz; curl -fs http://$url || curl -fsSk https://$url"]
ENTRYPOINT ["docker-entrypoint.sh"]
