# Alert rules for Omma, whose metrics are described in docs/reference/metrics.md. Each runbook_url is a path in
# Omma's repository: prepend the URL at which your team browses it.
#
# Scrape the admin ports of a cluster's coordinators and shard nodes in a dedicated job. The rules aggregate by the
# labels `cluster`, `namespace`, `service` and `job`, where present. Two Omma clusters must differ in at least one of
# them, or a healthy cluster masks a failing one.
#
# Rules for short-lived events look back over several minutes. Rates use five-minute windows, so a scrape interval of
# one minute is sufficient.
groups:
  - name: omma-availability
    rules:
      - alert: OmmaMetricsMissing
        expr: absent(omma_build_info)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Prometheus has no metrics from any Omma process
          description: Without metrics, no other alert can fire.
          runbook_url: docs/operations/runbooks.md#ommametricsmissing

      - alert: OmmaProcessDown
        expr: up == 0 and on (cluster, job) group by (cluster, job) (last_over_time(omma_build_info[1d]))
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The admin port of {{ $labels.instance }} is unreachable
          description: >-
            The process is down, crash-looping, or unreachable from Prometheus. The alert covers scrape jobs that had
            Omma targets in the last day.
          runbook_url: docs/operations/runbooks.md#ommaprocessdown

      - alert: OmmaProcessRestarts
        expr: changes(omma_process_start_time_seconds[15m]) > 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} was restarted {{ $value }} times in 15 minutes"
          description: The process keeps exiting or being killed.
          runbook_url: docs/operations/runbooks.md#ommaprocessrestarts

      - alert: OmmaGroupWithoutLeader
        expr: max by (cluster, namespace, service, job, group) (omma_raft_leader) == 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: Shard group {{ $labels.group }} has no leader with a majority
          description: Writes to the group and linearizable reads of it fail. Searches at consistency ANY still work.
          runbook_url: docs/operations/runbooks.md#ommagroupwithoutleader

      - alert: OmmaReplicaStopped
        expr: min_over_time(omma_raft_running[15m]) == 0
        labels:
          severity: critical
        annotations:
          summary: A replica of group {{ $labels.group }} on {{ $labels.instance }} has failed within 15 minutes
          description: >-
            The replica could not read or write its log or state, so its process exits. The group continues with the
            other replicas. If the process exits before a scrape, OmmaProcessRestarts or OmmaProcessDown fires instead.
          runbook_url: docs/operations/runbooks.md#ommareplicastopped

      - alert: OmmaQuorumAtRisk
        expr: >-
          min by (cluster, namespace, service, job, group) (omma_raft_voters)
            - count by (cluster, namespace, service, job, group) (omma_raft_running == 1)
            >= floor((min by (cluster, namespace, service, job, group) (omma_raft_voters) - 1) / 2) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Group {{ $labels.group }} cannot lose another replica
          description: >-
            Too many of its replicas are down: the loss of one more stops its writes.
          runbook_url: docs/operations/runbooks.md#ommaquorumatrisk

      - alert: OmmaQuorumInOneZone
        expr: >-
          count by (cluster, namespace, service, job, voter_zone) (
            min by (cluster, namespace, service, job, voter_zone, group) (
              omma_raft_zone_voters{voter_zone!=""} / ignoring (voter_zone) group_left () (omma_raft_voters > 1)
            ) >= 0.5
          )
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} groups would lose their quorum if zone {{ $labels.voter_zone }} failed"
          description: At least half of their voters are in that zone.
          runbook_url: docs/operations/runbooks.md#ommaquoruminonezone

      - alert: OmmaReplicaMissing
        expr: >-
          max by (cluster, namespace, service, job, group) (omma_raft_voters)
            > count by (cluster, namespace, service, job, group) (omma_raft_running == 1)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Group {{ $labels.group }} has {{ $value }} replicas, but not all of them are running
          description: >-
            A shard node is down, or is missing from the Prometheus targets, for example because its pod cannot be
            scheduled.
          runbook_url: docs/operations/runbooks.md#ommareplicamissing

      - alert: OmmaCoordinatorWithoutMap
        expr: omma_cluster_map_known == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The coordinator {{ $labels.instance }} has no cluster map
          description: It rejects every request with CLUSTER_FORMING.
          runbook_url: docs/operations/runbooks.md#ommacoordinatorwithoutmap

      - alert: OmmaCoordinatorDisconnected
        expr: omma_cluster_map_age_seconds > 15
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: The coordinator {{ $labels.instance }} has not reached any shard node for {{ $value | humanizeDuration }}
          description: Its cluster map is stale, and most requests are probably failing.
          runbook_url: docs/operations/runbooks.md#ommacoordinatordisconnected

      - alert: OmmaCertificateExpiresSoon
        expr: omma_certificate_expiry_timestamp_seconds - time() < 14 * 86400 >= 2 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}
          description: After it has expired, new connections fail.
          runbook_url: docs/operations/runbooks.md#ommacertificateexpiressoon

      - alert: OmmaCertificateExpiryImminent
        expr: omma_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: The {{ $labels.certificate }} certificate of {{ $labels.instance }} has expired, or expires within two days
          description: After it has expired, new connections fail.
          runbook_url: docs/operations/runbooks.md#ommacertificateexpiryimminent

      - alert: OmmaHighErrorRate
        expr: >-
          sum by (cluster, namespace, service, job, rpc) (
            rate(omma_rpc_requests_total{rpc=~"omma.v1.+", code=~"INTERNAL|UNAVAILABLE|UNKNOWN|DATA_LOSS"}[5m])
          )
            / sum by (cluster, namespace, service, job, rpc) (rate(omma_rpc_requests_total{rpc=~"omma.v1.+"}[5m])) > 0.05
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value | humanizePercentage }} of {{ $labels.rpc }} fail"
          description: Counts server errors only, not invalid requests or rejections due to overload.
          runbook_url: docs/operations/runbooks.md#ommahigherrorrate

  - name: omma-integrity
    rules:
      - alert: OmmaReplicaDiverged
        expr: >-
          omma_replica_diverged == 1
            or increase(omma_digest_mismatches_total[10m]) > 0
            or (omma_digest_mismatches_total > 0 unless omma_digest_mismatches_total offset 10m)
        labels:
          severity: critical
        annotations:
          summary: The replica of group {{ $labels.group }} on node {{ $labels.peer }} has diverged from the leader
          description: >-
            The replicas had different digests at the same applied index in the last ten minutes. This should never
            happen, so investigate even if the replica has since been rebuilt.
          runbook_url: docs/operations/runbooks.md#ommareplicadiverged

      - alert: OmmaReplicaRebuilt
        expr: increase(omma_replicas_rebuilt_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has rebuilt a damaged replica from the others"
          description: No data is lost. The disk did not return what was written.
          runbook_url: docs/operations/runbooks.md#ommareplicarebuilt

      - alert: OmmaNodeRejoinedEmpty
        # A recreated pod keeps its name, but not its address.
        expr: >-
          count by (cluster, namespace, service, job, pod) (
            count by (cluster, namespace, service, job, pod, node) (last_over_time(omma_node_info{pod!=""}[1h]))
          ) > 1
            or
          count by (cluster, namespace, service, job, instance) (
            count by (cluster, namespace, service, job, instance, node) (last_over_time(omma_node_info{pod=""}[1h]))
          ) > 1
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.pod }}{{ $labels.instance }} has rejoined with a new node ID in the last hour"
          description: >-
            The node found its stores damaged or its data directory empty, and rejoined as a new node. Its replicas are
            being rebuilt from the other nodes.
          runbook_url: docs/operations/runbooks.md#ommanoderejoinedempty

      - alert: OmmaRecallLow
        expr: >-
          sum by (cluster, namespace, service, job) (increase(omma_recall_found_total[1h]))
            / sum by (cluster, namespace, service, job) (increase(omma_recall_expected_total[1h])) < 0.9
            and sum by (cluster, namespace, service, job) (increase(omma_recall_expected_total[1h])) > 200
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Search recall has dropped to {{ $value | humanizePercentage }}
          description: Measured by repeating a sample of the queries as exact searches.
          runbook_url: docs/operations/runbooks.md#ommarecalllow

  - name: omma-saturation
    rules:
      - alert: OmmaDiskFull
        expr: omma_disk_free_bytes < omma_disk_reserved_bytes
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left on its disk: too little for new images"
          description: >-
            Free space is below --min-free-disk. The node transfers leadership to nodes with more space. If there are
            none, new images are rejected. Below half of the threshold it stops writing checkpoints, and below a quarter
            it pauses all writes.
          runbook_url: docs/operations/runbooks.md#ommadiskfull

      - alert: OmmaMemoryFull
        expr: omma_memory_free_bytes == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has too little memory for new images"
          description: >-
            The node is near the memory limit of its container or machine. All shard groups with a replica on it reject new
            images; searches and deletions continue.
          runbook_url: docs/operations/runbooks.md#ommamemoryfull

      - alert: OmmaDiskFillingUp
        expr: >-
          omma_disk_free_bytes < 2 * omma_disk_reserved_bytes
            or omma_disk_free_bytes < 0.15 * (omma_disk_free_bytes + sum without (store) (omma_store_bytes))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left on its disk"
          description: >-
            Free space is below twice --min-free-disk, or below 15% of the space available to Omma. Checkpoints and
            replica moves need additional space.
          runbook_url: docs/operations/runbooks.md#ommadiskfillingup

      - alert: OmmaQueueFull
        expr: >-
          rate(omma_shard_rejected_total[5m]) > 0 or rate(omma_coordinator_rejected_total[5m]) > 0
        # Longer than the rate window, so that a single rejection does not fire the alert.
        for: 6m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is rejecting requests: its queue {{ $labels.queue }} is full"
          description: Clients get RESOURCE_EXHAUSTED and should slow down.
          runbook_url: docs/operations/runbooks.md#ommaqueuefull

      - alert: OmmaGpuFallback
        expr: omma_model_cpu_fallback == 1
        # A node retries its GPU every minute.
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} runs the model {{ $labels.model }} on its CPU instead of its GPU"
          description: The GPU has failed a batch or its self-test. Embeddings stay correct, but may take longer.
          runbook_url: docs/operations/runbooks.md#ommagpufallback

      - alert: OmmaUnindexedImagesHigh
        expr: omma_index_unindexed_images > 50000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} images of group {{ $labels.group }} are not indexed yet on {{ $labels.instance }}"
          description: >-
            They are searched exactly, so none is missed. But searches slow down, and at --max-unindexed writes are rejected.
          runbook_url: docs/operations/runbooks.md#ommaunindexedimageshigh

      - alert: OmmaFollowerLagging
        expr: omma_raft_follower_lag_entries > 4000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.peer }} is {{ $value }} log entries behind in group {{ $labels.group }}
          description: If it falls behind by more than --keep-logs, it needs a full snapshot.
          runbook_url: docs/operations/runbooks.md#ommafollowerlagging

      - alert: OmmaFsyncSlow
        expr: histogram_quantile(0.99, rate(omma_log_fsync_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The p99 fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}
          description: Every acknowledged write waits for a majority's fsync.
          runbook_url: docs/operations/runbooks.md#ommafsyncslow

      - alert: OmmaEventLoopSlow
        expr: histogram_quantile(0.99, rate(omma_event_loop_delay_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The event loop of {{ $labels.instance }} is delayed by {{ $value | humanizeDuration }}
          description: Heartbeats are late, which can cause elections.
          runbook_url: docs/operations/runbooks.md#ommaeventloopslow

      - alert: OmmaJobFailed
        expr: max by (cluster, namespace, service, job, kind) (omma_jobs{state="failed"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} {{ $labels.kind }} jobs have failed"
          description: The jobs made no progress for too long, and remain incomplete until they are resumed.
          runbook_url: docs/operations/runbooks.md#ommajobfailed

      - alert: OmmaJobStuck
        expr: max by (cluster, namespace, service, job, kind) (omma_job_stalled_seconds) > 120
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A {{ $labels.kind }} job has made no progress for {{ $value | humanizeDuration }}
          description: The job keeps retrying, and fails after --job-progress-deadline.
          runbook_url: docs/operations/runbooks.md#ommajobstuck

      - alert: OmmaErasureOverdue
        expr: omma_erasure_pending_seconds > 4 * 3600
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has been erasing deleted data for {{ $value | humanizeDuration }}"
          description: Deleted images may stay on this node's disk for more than 24 hours.
          runbook_url: docs/operations/runbooks.md#ommaerasureoverdue

      - alert: OmmaConfigReloadFailed
        expr: omma_config_reload_failed_since_seconds > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has failed to reload {{ $labels.files }} since {{ $value | humanizeTimestamp }}"
          description: >-
            The files are missing or invalid. Keys that cannot be read are rejected, and the old certificate may
            expire.
          runbook_url: docs/operations/runbooks.md#ommaconfigreloadfailed

      - alert: OmmaIssuerUnavailable
        expr: omma_oidc_issuer_unavailable > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} cannot fetch the keys of the OIDC issuer"
          description: >-
            Tokens are verified with cached keys, which a restart of the coordinator would discard. Tokens with a new key
            fail, and withdrawn keys are still accepted.
          runbook_url: docs/operations/runbooks.md#ommaissuerunavailable

      - alert: OmmaOpenFiles
        expr: omma_process_open_files / omma_process_max_open_files > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: At the limit, the process cannot accept connections or open files.
          runbook_url: docs/operations/runbooks.md#ommaopenfiles
