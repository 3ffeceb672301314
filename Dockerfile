# syntax=docker/dockerfile:1
# The member and operator images, for machines with Docker and BuildKit. No
# test builds them; `make release` writes the tested ones without Docker:
#   docker build --target member   --tag registry.example/metastore:0.1.0 .
#   docker build --target operator --tag registry.example/metastore-operator:0.1.0 .
# They contain no shell. As in a release, the operator runs as the user 65532, and the member as root: only root can read the keys
# that kubeadm creates for etcd. The operator runs members as the user 65532.

FROM rust:1.95-bookworm AS source
WORKDIR /source
COPY . .
ENV METASTORE_CACHE=/cache
RUN mkdir /out && install -D --mode=644 LICENSE /doc/LICENSE && mkdir /doc/third-party

FROM source AS member-build
RUN --mount=type=cache,target=/cache --mount=type=cache,target=/usr/local/cargo/registry \
    scripts/cargo.sh build --release --locked --package metastore && \
    scripts/cargo.sh build --release --locked --manifest-path operator/Cargo.toml \
        --package metastore-volume --package metastore-archive && \
    cp /cache/target/release/metastore /cache/target/release/metastore-volume /cache/target/release/metastore-archive /out/ && \
    ln -s metastore /out/etcdutl && ln -s metastore /out/etcd && \
    for binary in metastore metastore-volume metastore-archive; do release/licenses.sh $binary >/doc/third-party/$binary.txt || exit; done

FROM source AS operator-build
# Calls cargo directly, because scripts/cargo.sh would link the member's jemalloc, which has a profiler and background threads.
RUN --mount=type=cache,target=/cache --mount=type=cache,target=/usr/local/cargo/registry \
    CARGO_TARGET_DIR=/cache/operator cargo build --release --locked --manifest-path operator/Cargo.toml && \
    cp /cache/operator/release/metastore-operator /out/ && \
    release/licenses.sh metastore-operator >/doc/third-party/metastore-operator.txt

FROM golang:1.26-bookworm AS etcdctl
WORKDIR /source
COPY tests/reference/etcd tests/reference/etcd
RUN CGO_ENABLED=0 go -C tests/reference/etcd build -trimpath -ldflags "-s -w" -o /out/etcdctl go.etcd.io/etcd/etcdctl/v3
COPY scripts/environment.sh scripts/go.sh scripts/
COPY release/licenses.sh release/
RUN release/licenses.sh etcdctl >/etcdctl.txt

FROM gcr.io/distroless/cc-debian12:nonroot AS operator
COPY --from=operator-build /out/ /usr/local/bin/
COPY --from=operator-build /doc/ /usr/share/doc/metastore/
ENTRYPOINT ["metastore-operator"]

FROM gcr.io/distroless/cc-debian12:nonroot AS member
COPY --from=member-build /out/ /usr/local/bin/
COPY --from=etcdctl /out/ /usr/local/bin/
COPY --from=member-build /doc/ /usr/share/doc/metastore/
COPY --from=etcdctl /etcdctl.txt /usr/share/doc/metastore/third-party/
USER 0
ENTRYPOINT ["metastore"]
