#!/bin/sh
# Hands the models in its arguments to the cluster, once that answers.
set -eu
until omma collection list > /dev/null; do
    sleep 5
done
for model in "$@"; do
    omma model add "$model"
    rm -rf "${OMMA_CACHE:?}"
done
