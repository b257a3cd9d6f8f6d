# shellcheck shell=bash
# What `dev` and `try` share: they build Omma's images, and load them into a kind cluster, with Docker or Podman.
readonly TARGETS=(coordinator shard cli)

heading() { printf '\n== %s\n' "$*"; }
die() { printf 'FAILED: %s\n' "$*" >&2; exit 1; }

# Prints the comment at the top of the running script.
usage() { sed -n '2,/^set -e/{/^set -e/!s/^# \{0,1\}//p;}' "$script"; }

require_tools() {
    local tool
    for tool in "$@"; do
        command -v "$tool" > /dev/null || die "this script needs $tool"
    done
}

# Sets `engine` to the one that KIND_EXPERIMENTAL_PROVIDER names, or to the first that runs, and makes kind use it.
choose_engine() {
    require_tools kind
    for engine in ${KIND_EXPERIMENTAL_PROVIDER:-docker podman}; do
        if "$engine" info > /dev/null 2>&1; then
            export KIND_EXPERIMENTAL_PROVIDER=$engine
            return
        fi
    done
    die "this script needs a running ${KIND_EXPERIMENTAL_PROVIDER:-Docker or Podman}; \`$engine info\` fails"
}

cluster_exists() { kind get clusters 2> /dev/null | grep -x "$1" > /dev/null; }

# image_name TARGET TAG: prints the name that Kubernetes looks for. Podman would put a short name under localhost/.
image_name() { echo "docker.io/library/omma-$1:$2"; }

# build_images TAG
build_images() {
    local target
    for target in "${TARGETS[@]}"; do
        heading "building omma-$target"
        # An attestation would give an unchanged image a new ID.
        DOCKER_BUILDKIT=1 BUILDX_NO_DEFAULT_ATTESTATIONS=1 \
            "$engine" build --file deploy/Dockerfile --target "$target" --tag "$(image_name "$target" "$1")" .
    done
}

# load_images CLUSTER TAG: loads the images through an archive, because `kind load docker-image` needs Docker.
load_images() (
    heading "loading the images"
    folder=$(mktemp -d)
    trap 'rm -rf "$folder"' EXIT
    for target in "${TARGETS[@]}"; do
        "$engine" save "$(image_name "$target" "$2")" > "$folder/image.tar"
        kind --quiet load image-archive --name "$1" "$folder/image.tar"
    done
)
