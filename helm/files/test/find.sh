#!/bin/sh
# Stores the images of /images in a temporary collection, and checks that a search with one of them finds it.
set -eu
collection=helm-test-$(date +%s)
trap 'omma collection delete -c "$collection" --purge --yes > /dev/null' EXIT

omma index /images --collection "$collection"
found=$(omma --json search /images/rings.png --collection "$collection" -k 1 | jq -r '.hits[0].id')
if [ "$found" != rings.png ]; then
    echo "searched for rings.png, but found $found" >&2
    exit 1
fi
echo "found $found"
