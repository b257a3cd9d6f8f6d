# Omma's container images. The targets are coordinator, shard, shard-cuda and cli. Build them from the repository root, with
# Docker (BuildKit), Podman or Buildah:
#
#   docker build -f deploy/Dockerfile --target shard -t omma-shard .
#
# All images run as user 10001 and support a read-only root file system. A shard node stores its data in /var/lib/omma.

ARG RUST_IMAGE=docker.io/library/rust:1.95-slim-bookworm
ARG BASE_IMAGE=docker.io/library/debian:bookworm-slim

FROM ${RUST_IMAGE} AS toolchain
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends g++ python3-pip rsync \
    && rm -rf /var/lib/apt/lists/*

FROM toolchain AS builder
# Level 0 compiles much faster, but the resulting programs are only fast enough for tests.
ARG OPT_LEVEL=3
ENV CARGO_PROFILE_RELEASE_OPT_LEVEL=${OPT_LEVEL} CARGO_PROFILE_RELEASE_DEBUG=false CARGO_TERM_COLOR=never
WORKDIR /src
COPY . .
# The cache mounts let a later build compile only what has changed. Cargo compares modification times, which say nothing
# about another checkout, so it builds from a copy in which only files with new content get a new time.
RUN --mount=type=cache,id=omma-registry,target=/usr/local/cargo/registry,sharing=locked \
    --mount=type=cache,id=omma-build,target=/build,sharing=locked \
    rsync --recursive --links --perms --checksum --delete /src/ /build/src/ \
    && cargo build --manifest-path /build/src/Cargo.toml --target-dir /build/target --release --locked \
        -p omma-cli -p omma-shard-bin -p omma-coordinator-bin \
    && install -D -t /out /build/target/release/omma /build/target/release/omma-shard /build/target/release/omma-coordinator
# This mount must not be locked: Buildah 1.28 does not release all locks of the previous step, and would wait forever.
RUN --mount=type=cache,id=omma-registry,target=/usr/local/cargo/registry \
    --mount=type=cache,id=omma-tools,target=/src/target/tools \
    scripts/sbom > /out/sbom.cdx.json \
    && scripts/sbom --licenses > /out/LICENSE-THIRD-PARTY

# ONNX Runtime for CPUs. `omma runtime-library` downloads the pinned version with pip and verifies its checksum.
FROM builder AS onnxruntime
RUN library=$(OMMA_CACHE=/tmp/cache /out/omma runtime-library) \
    && mkdir -p /opt/onnxruntime/lib \
    && cp "$(dirname "$library")"/* /opt/onnxruntime/lib/

# ONNX Runtime for CUDA, and the NVIDIA libraries that it loads, pinned by hash. The host provides only the driver.
FROM toolchain AS cuda
COPY deploy/cuda/requirements.txt /tmp/requirements.txt
COPY deploy/cuda/unpack.py /tmp/unpack.py
RUN pip download --no-deps --only-binary=:all: --require-hashes --no-cache-dir --quiet --dest /tmp/wheels \
        --python-version 3.12 --implementation cp --abi cp312 --abi none \
        --platform manylinux_2_28_x86_64 --platform manylinux_2_27_x86_64 --platform manylinux_2_17_x86_64 \
        --platform manylinux_2_12_x86_64 --requirement /tmp/requirements.txt \
    && python3 /tmp/unpack.py /tmp/wheels /opt/onnxruntime/lib \
    && rm -rf /tmp/wheels

FROM ${BASE_IMAGE} AS base
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends ca-certificates libstdc++6 tini \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 omma \
    && useradd --uid 10001 --gid omma --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin omma \
    && install -d -o omma -g omma -m 0750 /var/lib/omma
COPY LICENSE /usr/share/doc/omma/
# The software bill of materials (CycloneDX), and the licenses of the dependencies and the built-in model.
COPY --from=builder /out/sbom.cdx.json /out/LICENSE-THIRD-PARTY /usr/share/doc/omma/
ARG VERSION=dev
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Omma" \
      org.opencontainers.image.description="A distributed image-search engine" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
USER 10001:10001
WORKDIR /
STOPSIGNAL SIGTERM

FROM base AS coordinator
LABEL org.opencontainers.image.title="Omma coordinator"
COPY --from=builder /out/omma-coordinator /usr/local/bin/
ENV OMMA_LISTEN=0.0.0.0:7700 OMMA_ADMIN_LISTEN=0.0.0.0:7710
# After a recovery from quorum loss, the coordinator stores the new cluster ID here.
ENV XDG_STATE_HOME=/var/lib/omma
VOLUME /var/lib/omma
EXPOSE 7700 7710
ENTRYPOINT ["tini", "--", "omma-coordinator"]

FROM base AS with-libheif
USER 0:0
# libheif decodes HEIC and AVIF. See docs/reference/formats.md for patent and license considerations.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends libheif1 \
    && rm -rf /var/lib/apt/lists/*
USER 10001:10001

# The common base of shard and shard-cuda. The built-in model is embedded in the program.
FROM with-libheif AS node
COPY --from=builder /out/omma-shard /usr/local/bin/
ENV OMMA_DATA=/var/lib/omma OMMA_LISTEN=0.0.0.0:7701 OMMA_ADMIN_LISTEN=0.0.0.0:7711
VOLUME /var/lib/omma
EXPOSE 7701 7711
ENTRYPOINT ["tini", "--", "omma-shard"]

FROM node AS shard
LABEL org.opencontainers.image.title="Omma shard node"
COPY --from=onnxruntime /opt/onnxruntime/lib /opt/onnxruntime/lib

FROM node AS shard-cuda
LABEL org.opencontainers.image.title="Omma shard node, CUDA"
COPY --from=cuda /opt/onnxruntime/lib /opt/onnxruntime/lib
# GKE mounts the driver in /usr/local/nvidia, and does not tell the loader about it.
ENV LD_LIBRARY_PATH=/opt/onnxruntime/lib:/usr/local/nvidia/lib64:/usr/local/nvidia/lib
ENV NVIDIA_VISIBLE_DEVICES=all NVIDIA_DRIVER_CAPABILITIES=compute,utility
# Include the CLI, so that operators can run `omma model test` on the GPU.
COPY --from=builder /out/omma /usr/local/bin/
ENV OMMA_ONNXRUNTIME=/opt/onnxruntime/lib/libonnxruntime.so OMMA_CACHE=/var/lib/omma/cache
# On newer GPUs the driver compiles the kernels, which takes minutes. Cache them on the data volume, which is writable.
ENV CUDA_CACHE_PATH=/var/lib/omma/cuda-cache CUDA_CACHE_MAXSIZE=2147483648

FROM with-libheif AS cli
LABEL org.opencontainers.image.title="Omma command line"
# The Helm chart's hooks need curl, jq and openssl. The cache directory is world-writable because a volume inherits its
# permissions, and `docker run --user` can select any user.
USER 0:0
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends curl jq openssl \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -m 1777 /var/cache/omma
ENV OMMA_CACHE=/var/cache/omma
USER 10001:10001
COPY --from=builder /out/omma /usr/local/bin/
ENTRYPOINT ["tini", "--", "omma"]
