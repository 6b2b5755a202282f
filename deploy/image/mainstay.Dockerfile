# The standard image, which contains only the server. Run this in the root of the checkout:
#   docker build --file deploy/image/mainstay.Dockerfile --tag mainstay:0.5.0 .
# The replacement for etcd's image (docs/etcd-image.md):
#   docker build --file deploy/image/mainstay.Dockerfile --target kubeadm --tag localhost/mainstay/etcd:3.7.0-mainstay.0.5.0 .
FROM docker.io/library/rust:1.95-bookworm AS build
# bindgen needs clang for the RocksDB bindings. The program that sends the load for profile-guided optimisation needs protoc.
RUN apt-get update && apt-get install --yes --no-install-recommends clang libclang-dev protobuf-compiler libprotobuf-dev
WORKDIR /src
COPY . .
# `--build-arg DIST_FLAGS=--no-pgo` compiles the server only once, and does not run it. Use that under emulation.
ARG DIST_FLAGS=
# .cargo/config.toml links the program statically. Each job of RocksDB needs up to 2 GB.
RUN jobs=$(awk -v cores="$(nproc)" '/MemTotal/ { n = int($2 / 2000000); print (n < 1 ? 1 : n < cores ? n : cores) }' /proc/meminfo) \
    && architecture=$(dpkg --print-architecture) \
    && CARGO_BUILD_JOBS="$jobs" CARGO_TARGET_DIR=/src/target cargo xtask dist build "$architecture" mainstay $DIST_FLAGS \
    && sh deploy/image/files.sh mainstay "dist/$architecture/mainstay" /out/mainstay

FROM docker.io/library/golang:1.26-bookworm AS build-with-go
WORKDIR /src
COPY . .
COPY --from=build /out/mainstay/usr/local/bin/mainstay /mainstay
RUN sh deploy/image/files.sh kubeadm /mainstay /out/kubeadm

# This image has the programs, the working directory and the user of etcd's image. Only root can open what that image has written.
FROM scratch AS kubeadm
COPY --from=build-with-go /out/kubeadm/ /
ENV PATH=/usr/local/bin:/bin
WORKDIR /var/lib/etcd
# Relative paths may also refer to this directory; see store/server/src/image.rs.
ENV MAINSTAY_EARLIER_WORKDIR=/
EXPOSE 2379 2380
USER 0:0
ENV ETCD_IMPORT_ETCD_DATA=true
ENTRYPOINT ["/usr/local/bin/mainstay"]
LABEL org.opencontainers.image.title="mainstay-kubeadm" \
      org.opencontainers.image.description="Mainstay as a replacement for the image of etcd, with etcdctl and etcdutl" \
      org.opencontainers.image.licenses="Apache-2.0"

FROM scratch AS mainstay
COPY --from=build /out/mainstay/ /
ENV PATH=/usr/local/bin:/bin
WORKDIR /data
# A numeric user ID: with runAsNonRoot the kubelet cannot check names.
USER 65532:65532
EXPOSE 2379 2380 2381
ENTRYPOINT ["/usr/local/bin/mainstay"]
LABEL org.opencontainers.image.title="mainstay" \
      org.opencontainers.image.description="A replicated key-value store that speaks etcd's v3 API" \
      org.opencontainers.image.licenses="Apache-2.0"
