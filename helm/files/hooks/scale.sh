#!/bin/sh
# Drains or undrains shard pods, from the highest ordinal down. Skips pods that are already in the desired state. Or
# sets the replication factor.
#
# Environment:
#   ACTION      drain, undrain, replicate, or reject, which fails if a pod would have to be drained
#   PODS        the prefix of the pod names
#   FROM        for drain and reject: the first ordinal
#   PEERS       optional: the addresses of the current pods, separated by commas
#   STATE_FILE  for undrain: a file with the first ordinal that the hooks have drained; for replicate: with the last factor
#   BELOW       the end of the range of ordinals (exclusive)
#   REPLICATION the value of cluster.replication
#
# Every error must fail the Job, because removing an undrained pod loses its data. Avoid pipes, which hide errors.
set -eu
work=${WORK:-/tmp}
if [ "$ACTION" = replicate ]; then
    [ ! -e "$STATE_FILE" ] || [ "$(cat "$STATE_FILE")" != "$REPLICATION" ] || { echo "replicate: no change"; exit 0; }
    # New shard pods may not have joined yet, and old coordinators may still be running.
    for _ in $(seq 30); do
        ! omma cluster replication "$REPLICATION" --no-wait || exit 0
        sleep "${PAUSE:-10}"
    done
    exit 1
fi
if [ "$ACTION" = undrain ]; then
    FROM=$BELOW
    [ ! -e "$STATE_FILE" ] || FROM=$(cat "$STATE_FILE")
    case $FROM in
        '' | *[!0-9]*) echo "undrain: $STATE_FILE contains \"$FROM\", which is not an ordinal" >&2; exit 1 ;;
    esac
    [ "$FROM" -lt "$BELOW" ] || { echo "undrain: hooks have drained none of these pods"; exit 0; }
fi
# Exit code 4 means that the cluster is degraded. It can still move replicas, for example off a node that is down.
omma --json status > "$work/status" || [ $? = 4 ] || {
    # A rollback that removes no pods must also work for a cluster that is down.
    [ -n "${PEERS:-}" ] || exit 1
    [ "$(jq --null-input 'env.PEERS | split(",") | length')" -le "$FROM" ] || exit 1
    echo "$ACTION: no pods will be removed"
    exit 0
}
jq -r --arg pods "$PODS" --argjson from "$FROM" --argjson below "$BELOW" --arg action "$ACTION" '
    [.nodes[] | select(.state != "replaced")
        | .ordinal = (.address | capture("^" + $pods + "-(?<n>[0-9]+)[.]").n | tonumber)]
    | if length == 0 then error("no shard node has the address of a pod of " + $pods) else .[] end
    | select(if $action == "undrain" then .state == "drained" or .state == "draining" else .state != "drained" end)
    | select(.ordinal >= $from and .ordinal < $below)
    | "\(.ordinal) \(.address)"' "$work/status" > "$work/unsorted"
sort -rn "$work/unsorted" > "$work/nodes"
# The remaining pods must be able to hold all replicas of a group.
factor=$(jq '.replication_factor // 0' "$work/status")
if [ "$ACTION" = drain ] && [ -s "$work/nodes" ] && [ "$factor" -gt "$FROM" ]; then
    omma cluster replication "$REPLICATION"
fi
while read -r ordinal address; do
    if [ "$ACTION" = reject ]; then
        echo "$PODS-$ordinal holds data and would be removed. First run: omma cluster drain $address" >&2
        exit 1
    fi
    echo "$ACTION $PODS-$ordinal ($address)"
    # Redirect stdin, so that omma does not consume the rest of the list.
    omma cluster "$ACTION" "$address" < /dev/null
done < "$work/nodes"
echo "$ACTION: $(wc -l < "$work/nodes") done"
