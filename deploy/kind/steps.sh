# shellcheck shell=bash disable=SC2154
# The steps of `try`, which sources this file.

install_chart() {
    h install omma helm --values deploy/kind/values.yaml "${values[@]}" --wait --timeout 15m "$@"
}

upgrade() {
    h upgrade omma helm --reset-then-reuse-values --wait --timeout 15m "$@" > /dev/null
}

index_pictures() {
    tar -C "$pictures" -c . | k exec -i deployment/omma-toolbox -- sh -c 'mkdir /tmp/ours && tar -C /tmp/ours -x'
    toolbox omma index /tmp/ours --collection try
    toolbox omma alias set tried try
    toolbox omma status
}

# PATH [FLAGS OF CURL]: asks the page's port through the service, and verifies its certificate.
web() {
    toolbox curl --silent --show-error --cacert /etc/omma/tls-public/ca.crt "https://omma.$namespace.svc:8080$1" "${@:2}"
}

status_of() { web "$@" --output /dev/null --write-out '%{http_code}'; }

open_the_page() {
    local key id api=/v1/collections/try
    key=$(k get secret omma-api-keys -o 'go-template={{.data.reader | base64decode}}')
    expect "the page's title" '<title>Omma</title>' "$(web / | grep -o '<title>.*</title>')"
    id=$(web "$api/search?text=a+spiral" --oauth2-bearer "$key" | jq -er '.hits[0].id | strings | @uri')
    expect "a thumbnail's status" 200 "$(status_of "$api/images/$id/thumbnail" --oauth2-bearer "$key")"
    expect "the status without a key" 401 "$(status_of "$api")"
    expect "the status of a reader's deletion" 403 "$(status_of "$api" --request DELETE --oauth2-bearer "$key")"
    expect "the status for a foreign host" 421 "$(status_of / --header 'Host: foreign.example')"
}

add_a_model() {
    upgrade --set "models.extra={$MODEL}"
    # Without a hub, this only works if the chart's job has handed the model over.
    toolbox env HF_ENDPOINT=http://localhost:1 omma collection add-model try "$MODEL"
    # The searches of later steps take the faster model.
    toolbox omma collection update try --default-model efficientnet-lite0
    search_with_the_model
}

search_with_the_model() {
    k exec -i deployment/omma-toolbox -- sh -c 'cat > /tmp/query.png' < helm/files/test/rings.png
    holds '.hits != []' search /tmp/query.png --collection tried --model "$MODEL" || die "$MODEL finds nothing"
}

# NODES: waits until this many shard pods are ready, and checks that the cluster uses them all, whatever hooks have drained.
settle() {
    k rollout status statefulset/omma-shard --timeout=10m
    # The StatefulSet's status may still count a pod that was just deleted.
    for ordinal in $(seq 0 $(($1 - 1))); do
        eventually k wait --for=condition=Ready "pod/omma-shard-$ordinal" --timeout=10s
    done
    expect "the number of active nodes" "$1" "$(toolbox omma --json status | jq '[.nodes[] | select(.state == "active")] | length')"
}

kill_a_pod() {
    k delete pod omma-shard-0 --grace-period=0 --force
    settle 3
}

drain_a_worker() {
    cordoned=$(k get pod omma-shard-1 -o 'jsonpath={.spec.nodeName}')
    k drain "$cordoned" --delete-emptydir-data --timeout=5m --pod-selector "omma.io/try=$namespace,omma.io/metrics"
    # With node-local disks, the pod can only return to this node.
    k uncordon "$cordoned"
    cordoned=''
    settle 3
}

replace_all_pods() {
    upgrade --set shard.podAnnotations.tried=again --set coordinator.podAnnotations.tried=again
    settle 3
}

scale_to() {
    upgrade --set "shard.replicas=$1"
    settle "$1"
}

# The hook drains a node. Then no pod starts, because its image does not exist, and Helm rolls back.
fail_half_way() {
    local undo=--rollback-on-failure
    [[ $(helm version --short) != v3.* ]] || undo=--atomic
    upgrade --set shard.replicas=3 --set image.shard=omma-nowhere "$undo" --timeout 3m || true
    expect "the last revision" 'deployed Rollback' "$(h history omma -o json | jq -r 'last | "\(.status) \(.description[:8])"')"
    settle 4
}

roll_back() {
    h rollback omma --wait --timeout 15m
    settle 4
}

finished_backups() { toolbox find /backups -mindepth 2 -maxdepth 2 -name manifest.json -printf '%h\n'; }

two_jobs_succeeded() {
    k get jobs --selector app.kubernetes.io/component=backup -o json |
        jq -e '(.items | length >= 2) and all(.items[]; .status.succeeded == 1)' > /dev/null
}

back_up_on_a_schedule() {
    upgrade --set 'backup.schedule=* * * * *' --set backup.keep=1
    eventually two_jobs_succeeded
    expect "the number of kept backups" 1 "$(finished_backups | grep -c .)"
}

# Equal digests mean equal images.
digests() {
    for collection in try try-writes; do
        toolbox omma --json backup "$collection" --to "/tmp/$collection" | jq -er .digest || return
    done
}

# The new cluster has the model as its default, so that its pods download it themselves.
restore_into_a_new_cluster() {
    local before
    before=$(digests)
    h uninstall omma --cascade foreground --wait --timeout 5m
    k delete pvc --selector app.kubernetes.io/component=shard
    install_chart --set "models.default=$MODEL"
    toolbox omma restore --from "$(finished_backups | sort | tail -1)"
    expect "the digest of the restored images" "$before" "$(digests)"
    search_with_the_model
}
