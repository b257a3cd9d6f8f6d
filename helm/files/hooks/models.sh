#!/bin/sh
# Waits until the cluster is available, and uploads the models given as arguments.
set -eu
until omma collection list > /dev/null; do
    sleep 5
done
for model in "$@"; do
    omma model add "$model"
    rm -rf "${OMMA_CACHE:?}"
done
