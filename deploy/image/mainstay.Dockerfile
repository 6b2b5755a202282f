# An image that contains only the server. Run this in the root of the checkout:
#   docker build --file deploy/image/mainstay.Dockerfile --tag mainstay:0.3.0 .
# The image for kubeadm (docs/kubeadm.md):
#   docker build --file deploy/image/mainstay.Dockerfile --target kubeadm --tag localhost/mainstay/etcd:3.7.0-mainstay.0.3.0 .
FROM docker.io/library/rust:1.95-bookworm AS build
# bindgen needs clang for the RocksDB bindings.
RUN apt-get update && apt-get install --yes --no-install-recommends clang libclang-dev
WORKDIR /src
COPY . .
# .cargo/config.toml links the program statically.
RUN cargo build --release --locked --package mainstay-server --bin mainstay \
    && mkdir /out \
    && cp "${CARGO_TARGET_DIR:-target}"/*-linux-gnu/release/mainstay /out/mainstay \
    && ln --symbolic mainstay /out/etcd

# kubeadm's manifest runs the command `etcd`, on files that only root can read.
FROM scratch AS kubeadm
COPY deploy/image/passwd deploy/image/group /etc/
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/ /usr/local/bin/
USER 0:0
ENV ETCD_IMPORT_ETCD_DATA=true
ENTRYPOINT ["/usr/local/bin/mainstay"]
LABEL org.opencontainers.image.title="mainstay-kubeadm" \
      org.opencontainers.image.description="Mainstay under the name etcd, for the static pod of kubeadm" \
      org.opencontainers.image.licenses="Apache-2.0"

FROM scratch
COPY deploy/image/passwd deploy/image/group /etc/
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /out/mainstay /usr/local/bin/mainstay
# A numeric user ID: with runAsNonRoot the kubelet cannot check names.
USER 65532:65532
EXPOSE 2379 2380 2381
ENTRYPOINT ["/usr/local/bin/mainstay"]
LABEL org.opencontainers.image.title="mainstay" \
      org.opencontainers.image.description="A replicated key-value store that speaks etcd's v3 API" \
      org.opencontainers.image.licenses="Apache-2.0"
