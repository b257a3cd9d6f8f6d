#!/bin/sh
# Replaces shard pods without losing a quorum. Kubernetes' own rolling update cannot do that: it stops the highest pod
# even if a lower one is down, and it waits for a new pod that may in turn be waiting for broken old ones. Helm
# therefore applies the StatefulSet with the strategy OnDelete, under which Kubernetes replaces nothing by itself.
#
# Usage: rollout.sh replace   replaces outdated pods whenever that is safe, until it is stopped
#        rollout.sh finish    waits until all pods are updated and ready, and switches back to RollingUpdate
#        rollout.sh reset     removes the StatefulSet of a failed install, its pods, and claims that have no volume
#
# Environment: NAMESPACE, and the NAME and the number of REPLICAS of the StatefulSet.
set -eu
cd "${WORK:-/tmp}"
server=https://kubernetes.default.svc
account=/var/run/secrets/kubernetes.io/serviceaccount
statefulset=$server/apis/apps/v1/namespaces/$NAMESPACE/statefulsets/$NAME
pods=$server/api/v1/namespaces/$NAMESPACE/pods
claims=$server/api/v1/namespaces/$NAMESPACE/persistentvolumeclaims
last=$((REPLICAS - 1))

call() {
    curl --silent --show-error --max-time 30 --cacert "$account/ca.crt" \
        --header "Authorization: Bearer $(cat "$account/token")" "$@"
}

# fetch URL…: writes those of the objects that exist to ./objects, as an array. curl expands ranges such as [0-2].
fetch() {
    call --fail-early "$@" > response || return
    jq --slurp 'map(if .kind != "Status" then . elif .code == 404 then empty else error(.message) end)' \
        response > objects
}

# change METHOD URL BODY
change() {
    type=application/json
    [ "$1" != PATCH ] || type=application/merge-patch+json
    call --fail-with-body --request "$1" --header "Content-Type: $type" --data "$3" --output response "$2" && return
    echo "cannot $1 $2: $(jq -r .message response)" >&2
    return 1
}

# Writes the StatefulSet and a summary of each of its pods to ./state. A pod that is missing counts as not ready.
read_state() {
    fetch "$statefulset" "$pods/$NAME-[0-$last]" || return
    jq --arg name "$NAME" '
        (map(select(.kind == "StatefulSet"))[0] // error("there is no StatefulSet " + $name)) as $set
        | (map({key: .metadata.name, value: .}) | from_entries) as $found
        | {set: $set, observed: ($set.status.observedGeneration == $set.metadata.generation), pods: [
            range($set.spec.replicas) | "\($name)-\(.)" as $pod | $found[$pod]
            | (. != null and .metadata.deletionTimestamp == null) as $present
            | [.status.conditions[]? | select($present and .type == "Ready" and .status == "True")][0] as $ready
            | {
                name: $pod,
                uid: .metadata.uid,
                outdated: ($present and .metadata.labels["controller-revision-hash"] != $set.status.updateRevision),
                running: any(.status.containerStatuses[]?; .name == "shard" and .state.running != null),
                ready: ($ready != null),
                settled: ($ready != null
                    and now - ($ready.lastTransitionTime | fromdate) >= ($set.spec.minReadySeconds // 0))
            }
        ]}' objects > state
}

# Logs which pods are not ready, whenever that changes.
report() {
    message=$(jq -r '.pods | "outdated: \(map(select(.outdated).name)), "
        + "not ready: \(map(select(.ready | not).name))"
        + if map(select(.outdated and .running and (.ready | not))) | length > 1 then
            "; pods that run may still vote, so delete them yourself if only the new values can repair them"
        else "" end' state)
    [ "$message" = "${reported:-}" ] || echo "$message"
    reported=$message
}

# Prints "delete" or "evict", the name and the UID of each pod that can be replaced now.
#
# Pods that are not ready come first, because the new template may be their cure. One that is running may still vote, so
# it stays while another pod is down too, unless there is no cluster to protect. A ready pod goes only if all are ready.
#
# Without Helm, the strategy is RollingUpdate. Only with a partition of 0 does a deleted pod then get the new template.
choose_pods() {
    jq -r '
        select(.observed) | .set.spec.updateStrategy as $strategy | .pods
        | (map(select(.ready | not)) | length) as $down | length as $count
        | if $strategy.type == "OnDelete" and all(.settled) then
            map(select(.outdated)) | last // empty | "evict \(.name) \(.uid)"
        elif $strategy.type == "OnDelete" or $strategy.rollingUpdate.partition == 0 then
            .[] | select(.outdated and (.ready | not) and ((.running | not) or $down == 1 or $down == $count))
            | "delete \(.name) \(.uid)"
        else empty end' state
}

replace_pods() {
    choose_pods > chosen || return
    while read -r action pod uid; do
        echo "$action $pod"
        options="{\"preconditions\": {\"uid\": \"$uid\"}}"
        if [ "$action" = delete ]; then
            change DELETE "$pods/$pod" "$options"
        else
            # An eviction respects the PodDisruptionBudget, so it cannot coincide with that of a machine's drain.
            change POST "$pods/$pod/eviction" "$(jq --null-input --arg name "$pod" --argjson options "$options" \
                '{apiVersion: "policy/v1", kind: "Eviction", metadata: {name: $name}, deleteOptions: $options}')"
        fi
    done < chosen
}

# `kubectl rollout status` needs RollingUpdate. The resourceVersion keeps this from undoing a newer Helm operation.
restore_rolling_update() {
    jq -e '.observed and all(.pods[]; .ready and (.outdated | not))' state > /dev/null || return
    change PATCH "$statefulset?fieldManager=omma-rollout" "$(jq '.set.metadata | {
        metadata: {resourceVersion}, spec: {updateStrategy: {type: "RollingUpdate"}}}' state)"
}

# Helm's next server-side apply would report a conflict if the strategy had another owner.
disown_strategy() {
    change PATCH "$statefulset" "$(jq '.set.metadata | {metadata: {
        resourceVersion, managedFields: [.managedFields[]? | select(.manager != "omma-rollout")]}}' state)"
}

# until_done STEP: repeats the step with a fresh state until it succeeds. The Job's deadline bounds the wait.
until_done() {
    failures=0
    while :; do
        if read_state; then
            failures=0
            report
            if "$1"; then return; fi
        else
            failures=$((failures + 1))
            [ "$failures" -lt 30 ] || exit 1
        fi
        sleep 2
    done
}

# remove URL FILTER [POLICY]: deletes the objects that pass the jq FILTER unless they have changed since, and waits
# until they are gone.
remove() {
    fetch "$1"
    jq -r ".[] | select($2) | .metadata | .name + \" \" + .resourceVersion" objects > chosen
    while read -r object version; do
        echo "delete $object"
        change DELETE "${1%/*}/$object" \
            "{\"propagationPolicy\": \"${3:-Background}\", \"preconditions\": {\"resourceVersion\": \"$version\"}}"
    done < chosen
    while read -r object _; do
        until fetch "${1%/*}/$object" && [ "$(jq length objects)" = 0 ]; do sleep 1; done
    done < chosen
}

case $1 in
    replace)
        while :; do
            if read_state; then
                report
                replace_pods || true
            fi
            sleep 3
        done
        ;;
    finish)
        until_done restore_rolling_update
        until_done disown_strategy
        ;;
    reset)
        fetch "$pods/$NAME-[0-$last]"
        if jq -e 'any(.[].status.conditions[]?; .type == "Ready" and .status == "True")' objects > /dev/null; then
            echo "The cluster has formed in the meantime, so nothing was removed. Run the same command again." >&2
            exit 1
        fi
        # Orphaning keeps the claims, whatever their retention policy.
        remove "$statefulset" true Orphan
        remove "$pods/$NAME-[0-$last]" true
        # A claim without the chart's labels was prepared by the user, perhaps from a snapshot.
        remove "$claims/data-$NAME-[0-$last]" \
            '.metadata.labels["app.kubernetes.io/component"] == "shard" and (.spec | .volumeName // .dataSource | not)'
        ;;
esac
