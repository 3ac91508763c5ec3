# Klamm's image: `docker build -f Containerfile -t klamm:0.5.0-dev .` It needs BuildKit or Podman.
# `cargo xtask image` writes the same as an archive, without a daemon.
FROM docker.io/library/rust:1.100-bookworm AS build
WORKDIR /klamm
COPY . .
# `dev` builds fastest and is not optimized. `release` is optimized, and `shipped` is also smaller.
ARG PROFILE=shipped
# What `klamm --version` shows. The build does not see `.git`.
ARG BUILT_FROM_COMMIT=unknown
# Compilers that run at once. The default is one per core, with 2.5 GB of memory for each.
ARG JOBS
ARG TARGETARCH
RUN --mount=type=cache,id=klamm-$TARGETARCH,target=/cache,sharing=locked \
    bash image/build.sh /cache /image/usr/bin/klamm \
 && install -D /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/ca-certificates.crt \
 && mkdir -m 1777 /image/tmp /image/data \
 && ln -s data /image/.klamm \
 && install -m 644 image/broker.properties /image/etc/klamm-broker.properties \
 && printf 'klamm:x:65532:65532:klamm:/:/sbin/nologin\n' > /image/etc/passwd

FROM scratch
COPY --from=build /image /
ENV PATH=/usr/bin SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt IN_KLAMM_IMAGE=true
USER 65532:65532
ENTRYPOINT ["/usr/bin/klamm"]
CMD ["broker", "--kafka-env", "--config", "/etc/klamm-broker.properties"]
