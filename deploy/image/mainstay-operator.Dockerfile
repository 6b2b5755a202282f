# An image that contains only the operator. Run this in the root of the checkout:
#   docker build --file deploy/image/mainstay-operator.Dockerfile --tag mainstay-operator:0.5.0 .
FROM docker.io/library/rust:1.95-bookworm AS build
WORKDIR /src
COPY . .
# .cargo/config.toml links the program statically.
RUN cargo build --release --locked --package mainstay-operator --bin mainstay-operator \
    && sh deploy/image/files.sh mainstay-operator target/*/release/mainstay-operator /out/mainstay-operator

FROM scratch AS mainstay-operator
COPY --from=build /out/mainstay-operator/ /
ENV PATH=/usr/local/bin:/bin
WORKDIR /data
# A numeric user ID: with runAsNonRoot the kubelet cannot check names.
USER 65532:65532
EXPOSE 8080
ENTRYPOINT ["/usr/local/bin/mainstay-operator"]
LABEL org.opencontainers.image.title="mainstay-operator" \
      org.opencontainers.image.description="Runs Mainstay clusters on Kubernetes" \
      org.opencontainers.image.licenses="Apache-2.0"
