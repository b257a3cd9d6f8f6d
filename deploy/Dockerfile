# Omma's images, one per target: coordinator, shard, shard-cuda, cli. Build them from the repository's root with BuildKit:
#
#   docker build -f deploy/Dockerfile --target shard -t omma-shard .
#
# All run as user 10001 with a read-only root file system. A shard node stores its data in /var/lib/omma.

ARG RUST_IMAGE=rust:1.95-slim-bookworm
ARG BASE_IMAGE=debian:bookworm-slim

# Manifests and empty sources. Only these invalidate the layer with the compiled dependencies.
FROM ${BASE_IMAGE} AS skeleton
WORKDIR /src
COPY . .
RUN deploy/skeleton /skeleton

FROM ${RUST_IMAGE} AS toolchain
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends g++ python3-pip \
    && rm -rf /var/lib/apt/lists/*
# 0 builds in a fraction of the time, but the programs are too slow for anything except a test of the build.
ARG OPT_LEVEL=3
ENV CARGO_PROFILE_RELEASE_OPT_LEVEL=${OPT_LEVEL} CARGO_PROFILE_RELEASE_DEBUG=false CARGO_TERM_COLOR=never
WORKDIR /src

FROM toolchain AS dependencies
COPY --from=skeleton /skeleton .
RUN cargo build --release --locked -p omma-cli -p omma-shard -p omma-coordinator

FROM dependencies AS builder
COPY . .
# Cargo compares times: the sources must be newer than the placeholders that were compiled before.
RUN find . -name '*.rs' -not -path './target/*' -exec touch {} + \
    && cargo build --release --locked -p omma-cli -p omma-shard -p omma-coordinator \
    && mkdir /out \
    && cp target/release/omma target/release/omma-shard target/release/omma-coordinator /out/ \
    && scripts/sbom > /out/sbom.cdx.json \
    && scripts/sbom --licenses > /out/LICENSE-THIRD-PARTY

# The pinned inference library. The code downloads and checks it.
FROM builder AS onnxruntime
RUN library=$(OMMA_CACHE=/tmp/cache /out/omma runtime-library) \
    && mkdir -p /opt/onnxruntime/lib \
    && cp "$(dirname "$library")"/* /opt/onnxruntime/lib/

# The same for CUDA, with NVIDIA's libraries, pinned by hash. Only the driver comes from the machine.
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
    && apt-get install -y --no-install-recommends ca-certificates libjemalloc2 libstdc++6 tini \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 omma \
    && useradd --uid 10001 --gid omma --no-create-home --home-dir /nonexistent --shell /usr/sbin/nologin omma \
    && install -d -o omma -g omma -m 0750 /var/lib/omma
COPY LICENSE /usr/share/doc/omma/
# Bill of materials of the programs, as CycloneDX, and the licences of their crates and of the built-in model.
COPY --from=builder /out/sbom.cdx.json /out/LICENSE-THIRD-PARTY /usr/share/doc/omma/
ARG VERSION=dev
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Omma" \
      org.opencontainers.image.description="A distributed image-search engine" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
# Requests take up to a fifth less CPU with this allocator than with glibc's.
ENV LD_PRELOAD=libjemalloc.so.2
USER 10001:10001
WORKDIR /
STOPSIGNAL SIGTERM

FROM base AS coordinator
LABEL org.opencontainers.image.title="Omma coordinator"
COPY --from=builder /out/omma-coordinator /usr/local/bin/
ENV OMMA_LISTEN=0.0.0.0:7700 OMMA_ADMIN_LISTEN=0.0.0.0:7710
EXPOSE 7700 7710
ENTRYPOINT ["tini", "--", "omma-coordinator"]

FROM base AS with-libheif
USER 0:0
# For HEIC and AVIF: see docs/reference/formats.md about patents and licences.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install -y --no-install-recommends libheif1 \
    && rm -rf /var/lib/apt/lists/*
USER 10001:10001

# Common base of both images for shard nodes. The model is part of the program.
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
ENV LD_LIBRARY_PATH=/opt/onnxruntime/lib NVIDIA_VISIBLE_DEVICES=all NVIDIA_DRIVER_CAPABILITIES=compute,utility
# For `omma model test`.
COPY --from=builder /out/omma /usr/local/bin/
ENV OMMA_ONNXRUNTIME=/opt/onnxruntime/lib/libonnxruntime.so
# For newer cards the driver compiles the kernels, which takes minutes. The rest of the image is read-only.
ENV CUDA_CACHE_PATH=/var/lib/omma/cuda-cache CUDA_CACHE_MAXSIZE=2147483648

FROM with-libheif AS cli
LABEL org.opencontainers.image.title="Omma command line"
# Programs for the chart's hooks. A volume takes over the rights of the cache folder: `docker run --user` may name anybody.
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
