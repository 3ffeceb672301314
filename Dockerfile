# syntax=docker/dockerfile:1
# The member and operator images, for machines with Docker and BuildKit. No
# test builds them; `make release` writes the tested ones without Docker:
#   docker build --target member   --tag registry.example/metastore:0.1.0 .
#   docker build --target operator --tag registry.example/metastore-operator:0.1.0 .
# They contain no shell, and run as the user 65532.

FROM rust:1.95-bookworm AS source
WORKDIR /source
COPY . .
ENV METASTORE_CACHE=/cache
RUN mkdir /out

FROM source AS member-build
RUN --mount=type=cache,target=/cache --mount=type=cache,target=/usr/local/cargo/registry \
    scripts/cargo.sh build --release --locked --package metastore && \
    scripts/cargo.sh build --release --locked --manifest-path operator/Cargo.toml \
        --package metastore-volume --package metastore-archive && \
    cp /cache/target/release/metastore /cache/target/release/metastore-volume /cache/target/release/metastore-archive /out/ && \
    ln -s metastore /out/etcdutl && ln -s metastore /out/etcd

FROM source AS operator-build
# Calls cargo directly, because scripts/cargo.sh would link the member's jemalloc, which has a profiler and background threads.
RUN --mount=type=cache,target=/cache --mount=type=cache,target=/usr/local/cargo/registry \
    CARGO_TARGET_DIR=/cache/operator cargo build --release --locked --manifest-path operator/Cargo.toml && \
    cp /cache/operator/release/metastore-operator /out/

FROM golang:1.26-bookworm AS etcdctl
COPY tests/reference/etcd /source
WORKDIR /source
RUN CGO_ENABLED=0 go build -trimpath -ldflags "-s -w" -o /out/etcdctl go.etcd.io/etcd/etcdctl/v3

FROM gcr.io/distroless/cc-debian12:nonroot AS operator
COPY --from=operator-build /out/ /usr/local/bin/
ENTRYPOINT ["metastore-operator"]

FROM gcr.io/distroless/cc-debian12:nonroot AS member
COPY --from=member-build /out/ /usr/local/bin/
COPY --from=etcdctl /out/ /usr/local/bin/
ENTRYPOINT ["metastore"]
