# The server's image: one static program and nothing else. Any OCI builder takes it, from the root of the repository:
#
#   docker build --file server/Dockerfile --tag zab-server .
FROM rust:1.95 AS build
WORKDIR /source
COPY . .
# The commit that the binary reports. Without this argument it is read from the clone.
ARG REVISION
# The C library is linked in, so that the program needs nothing of the image that it runs in.
RUN target="$(uname -m)-unknown-linux-gnu" \
    && revision="${REVISION:-$(mkdir -p .git/objects .git/refs && git rev-parse HEAD | cut -c1-10)}" \
    && ZAB_REVISION="${revision:-unknown}" RUSTFLAGS="-C target-feature=+crt-static" \
        cargo build --locked --release --target "$target" --package zab-server \
    && mkdir /image \
    && strip --strip-debug -o /image/zab-server "target/$target/release/zab-server"

FROM scratch
COPY --from=build /image/ /
# A number, since the image has no user names: Kubernetes checks it against runAsNonRoot.
USER 65532:65532
ENTRYPOINT ["/zab-server"]
