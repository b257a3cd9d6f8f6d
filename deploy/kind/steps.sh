# shellcheck shell=bash disable=SC2154
# The steps of `try`, which sources this file.

# The commit of the oldest release from which the chart can be upgraded.
readonly OLD_RELEASE=1d0925bc2904ba71af2991b425f31d153820c5cf

# run_helm COMMAND CHART [FLAG…]
run_helm() {
    h "$1" omma "$2" --values deploy/kind/values.yaml "${values[@]}" --wait --timeout 15m "${@:3}"
}

uninstall() {
    h uninstall omma --cascade foreground --wait --timeout 5m
}

upgrade() {
    h upgrade omma helm --reset-then-reuse-values --wait --timeout 15m "$@" > /dev/null
}

index_images() {
    tar -C "$images" -c . | k exec -i deployment/omma-toolbox -- sh -c 'mkdir /tmp/images && tar -C /tmp/images -x'
    toolbox omma index /tmp/images --collection try
    toolbox omma alias set tried -c try
    eventually toolbox omma status
}

# http_request PATH [CURL_FLAGS]: sends a request to the HTTP port of the Service, and verifies its certificate.
http_request() {
    toolbox curl --silent --show-error --cacert /etc/omma/tls-public/ca.crt "https://omma.$namespace.svc:8080$1" "${@:2}"
}

http_status() { http_request "$@" --output /dev/null --write-out '%{http_code}'; }

check_web_ui() {
    local key id api=/v1/collections/try
    key=$(k get secret omma-api-keys -o 'go-template={{.data.reader | base64decode}}')
    expect "the title of the web UI" '<title>Omma</title>' "$(http_request / | grep -o '<title>.*</title>')"
    id=$(http_request "$api/search?text=a+spiral" --oauth2-bearer "$key" | jq -er '.hits[0].id | strings | @uri')
    expect "a thumbnail's status" 200 "$(http_status "$api/images/$id/thumbnail" --oauth2-bearer "$key")"
    expect "the status without a key" 401 "$(http_status "$api")"
    expect "the status of a reader's deletion" 403 "$(http_status "$api" --request DELETE --oauth2-bearer "$key")"
    expect "the status for a foreign host" 421 "$(http_status / --header 'Host: foreign.example')"
}

add_a_model() {
    upgrade --set "models.extra={$MODEL}"
    # The hub is unreachable here, so this only succeeds if the chart's Job has uploaded the model.
    toolbox env HF_ENDPOINT=http://localhost:1 omma collection add-model -c try "$MODEL"
    # Use the faster model for the searches in later steps.
    toolbox omma collection update -c try --default-model efficientnet-lite0
    search_with_the_model
}

search_with_the_model() {
    k exec -i deployment/omma-toolbox -- sh -c 'cat > /tmp/query.png' < helm/files/test/rings.png
    omma_matches '.hits != []' search /tmp/query.png --collection tried --model "$MODEL" || die "$MODEL finds nothing"
}

# wait_for_shards COUNT: waits until COUNT shard pods are ready, and checks that all of them are active.
wait_for_shards() {
    k rollout status statefulset/omma-shard --timeout=10m
    # The StatefulSet's status may still count a pod that was just deleted.
    for ordinal in $(seq 0 $(($1 - 1))); do
        eventually k wait --for=condition=Ready "pod/omma-shard-$ordinal" --timeout=10s
    done
    expect "the number of active nodes" "$1" "$(toolbox omma --json status | jq '[.nodes[] | select(.state == "active")] | length')"
}

kill_a_pod() {
    k delete pod omma-shard-0 --grace-period=0 --force
    wait_for_shards 3
}

drain_a_worker() {
    cordoned=$(k get pod omma-shard-1 -o 'jsonpath={.spec.nodeName}')
    k drain "$cordoned" --delete-emptydir-data --timeout=5m --pod-selector "omma.io/try=$namespace,omma.io/metrics"
    # With node-local disks, the pod can only return to this node.
    k uncordon "$cordoned"
    cordoned=''
    wait_for_shards 3
}

replace_all_pods() {
    upgrade --set shard.podAnnotations.tried=again --set coordinator.podAnnotations.tried=again
    wait_for_shards 3
}

shard_0_is_down() { k wait --for=condition=Ready=false pod/omma-shard-0 --timeout=10s; }

# Kubernetes' own rolling update would begin with omma-shard-2, and leave one pod of three.
upgrade_with_a_pod_down() {
    local pods
    k set image pod/omma-shard-0 shard=omma-nowhere
    eventually shard_0_is_down
    upgrade --set shard.podAnnotations.tried=degraded
    pods=$(k get pods omma-shard-0 omma-shard-1 omma-shard-2 -o json)
    expect "the number of replaced pods" 3 \
        "$(jq '[.items[] | select(.metadata.annotations.tried == "degraded")] | length' <<< "$pods")"
    jq -e '.items | (.[0].status.conditions[] | select(.type == "Ready").lastTransitionTime) as $back
        | all(.[1:][]; .metadata.creationTimestamp >= $back)' <<< "$pods" > /dev/null ||
        die "a pod was replaced while omma-shard-0 was down"
    wait_for_shards 3
}

scale_to() {
    upgrade --set "shard.replicas=$1"
    wait_for_shards "$1"
}

# The hook drains a node. Then no pod starts, because its image does not exist, and Helm rolls back.
fail_upgrade() {
    local undo=--rollback-on-failure
    [[ $(helm version --short) != v3.* ]] || undo=--atomic
    upgrade --set shard.replicas=3 --set image.shard=omma-nowhere "$undo" --timeout 3m || true
    expect "the last revision" 'deployed Rollback' "$(h history omma -o json | jq -r 'last | "\(.status) \(.description[:8])"')"
    wait_for_shards 4
}

roll_back() {
    h rollback omma --wait --timeout 15m
    wait_for_shards 4
}

two_jobs_succeeded() {
    k get jobs --selector app.kubernetes.io/component=backup -o json |
        jq -e '(.items | length >= 2) and all(.items[]; .status.succeeded == 1)' > /dev/null
}

back_up_on_a_schedule() {
    upgrade --set 'backup.schedule=* * * * *' --set backup.keep=1
    eventually two_jobs_succeeded
    # The next Job may have added its backup, but not yet pruned the previous one.
    eventually omma_matches '.backups | length == 1' backup list /backups
}

# Prints the content digest of each collection.
digests() {
    for collection in try try-writes; do
        toolbox omma --json backup -c "$collection" --to "/tmp/$collection-$SECONDS" | jq -er .digest || return
    done
}

lose_all_disks() {
    backed_up=$(digests)
    uninstall
    k delete pvc --selector app.kubernetes.io/component=shard
}

# The new cluster has the model as its default, so that its pods download it themselves.
repair_a_failed_install() {
    local command=(run_helm upgrade helm --install --set "models.default=$MODEL")
    if "${command[@]}" --set image.shard=omma-nowhere --timeout 1m; then
        die "an install without its image succeeded"
    fi
    # The test is void if the install has failed before it created the broken pods.
    k get pods omma-shard-0 omma-shard-1 omma-shard-2
    "${command[@]}"
    wait_for_shards 3
}

restore() {
    toolbox omma restore --from /backups
    expect "the digest of the restored images" "$backed_up" "$(digests)"
    search_with_the_model
}

# The old chart runs the current images, on the disks of the previous step.
upgrade_from_the_old_chart() {
    local folder before
    folder=$(mktemp -d)
    git archive "$OLD_RELEASE" helm deploy/grafana deploy/prometheus | tar -C "$folder" -x ||
        die "the clone lacks the old chart: run \`git fetch --unshallow\`"
    uninstall
    run_helm install "$folder/helm" --set "models.default=$MODEL"
    rm -r "$folder"
    tar -C helm/files -c test | k exec -i deployment/omma-toolbox -- tar -C /tmp -x
    toolbox omma index /tmp/test --collection try-writes
    before=$(digests)
    replace_all_pods
    expect "the digest after the upgrade" "$before" "$(digests)"
    search_with_the_model
}

run_steps() {
    step "install" run_helm install helm
    step "helm test" h test omma
    step "index images" index_images
    step "check the web UI and REST API" check_web_ui
    step "add a model" under_load add_a_model
    step "kill a shard pod" under_load kill_a_pod
    step "drain a worker" under_load drain_a_worker
    step "upgrade: replace all pods" under_load replace_all_pods
    step "upgrade while a pod is down" under_load upgrade_with_a_pod_down
    step "scale from 3 to 4 shard nodes" under_load scale_to 4
    step "an upgrade to 3 that fails half-way" under_load fail_upgrade
    step "scale from 4 to 3 shard nodes" under_load scale_to 3
    step "roll back to 4 shard nodes" under_load roll_back
    step "two backups on a schedule" back_up_on_a_schedule
    step "lose all disks" lose_all_disks
    step "repair a failed install" repair_a_failed_install
    step "restore" restore
    step "upgrade from the chart of 0.1.0" upgrade_from_the_old_chart
    step "helm test, again" h test omma
}
