# Alert rules for Omma, each with a summary and a runbook. The metrics are described in docs/operations/monitoring.md.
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
          runbook: >-
            Check that the targets are configured, that the processes are running, and that Prometheus can reach the
            admin ports 7710 and 7711 (see --admin-listen and the NetworkPolicies).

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
          runbook: >-
            Check whether the process is running, and read its log. `omma status` shows whether other nodes can reach
            it. A node that is offline for longer than --replace-after is replaced if another node is available.

      - alert: OmmaProcessRestarts
        expr: changes(omma_process_start_time_seconds[15m]) > 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} was restarted {{ $value }} times in 15 minutes"
          description: The process keeps exiting or being killed.
          runbook: >-
            Check the log for the cause. If there is none, the process received SIGKILL: compare
            omma_process_resident_memory_bytes with the container's memory limit, and check the liveness probe.

      - alert: OmmaGroupWithoutLeader
        expr: max by (cluster, namespace, service, job, group) (omma_raft_leader) == 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: Shard group {{ $labels.group }} has no leader with a majority
          description: Writes to the group and linearizable reads of it fail. Searches at consistency ANY still work.
          runbook: >-
            Find the shard nodes that are down (omma status), and restart a majority of the group's replicas. If they run,
            look for a network partition between them. Group 0 is the metadata group: without it, collections cannot be
            created or deleted.

      - alert: OmmaReplicaStopped
        expr: min_over_time(omma_raft_running[15m]) == 0
        labels:
          severity: critical
        annotations:
          summary: A replica of group {{ $labels.group }} on {{ $labels.instance }} has failed within 15 minutes
          description: >-
            The replica could not read or write its log or state, so its process exits. The group continues with the
            other replicas. If the process exits before a scrape, OmmaProcessRestarts or OmmaProcessDown fires instead.
          runbook: >-
            Read the node's log. The usual cause is a full or failing disk: free some space. If a store is damaged, the
            node moves it to a folder damaged-… next to the new data, and joins again as a new node.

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
          runbook: Restore the missing shard nodes before you restart or drain any other node.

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
          runbook: >-
            omma status shows which nodes are unreachable. If all are reachable, a target is missing in Prometheus.

      - alert: OmmaCoordinatorWithoutMap
        expr: omma_cluster_map_known == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The coordinator {{ $labels.instance }} has no cluster map
          description: It rejects every request with CLUSTER_FORMING.
          runbook: >-
            Check its --shard-nodes, and whether it can reach them. Check whether the cluster is formed: the log of the shard
            nodes names the peers that they wait for.

      - alert: OmmaCoordinatorDisconnected
        expr: omma_cluster_map_age_seconds > 15
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: The coordinator {{ $labels.instance }} has not reached any shard node for {{ $value | humanizeDuration }}
          description: Its cluster map is stale, and most requests are probably failing.
          runbook: >-
            If this affects all coordinators, the shard nodes are down. If it affects one, check its network: NetworkPolicy,
            DNS, or its machine.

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
          runbook: >-
            omma_rpc_errors_total has the reasons: GROUP_UNAVAILABLE and NODE_UNREACHABLE mean that nodes are down. For
            INTERNAL and DATA_LOSS see the nodes' logs.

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
          runbook: >-
            Search the logs of all replicas for DIFFERS: it names the index, and the replica that differs from the majority.
            With three replicas, that one is rebuilt automatically. With two, nothing shows which one is wrong: compare both
            with a backup before you delete either. Keep the data folders for a bug report.

      - alert: OmmaReplicaRebuilt
        expr: increase(omma_replicas_rebuilt_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has rebuilt a damaged replica from the others"
          description: No data is lost. The disk did not return what was written.
          runbook: >-
            Its log names the group and the damage. Check the disk and the kernel's log. If it happens again, move the node
            to another machine.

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
          runbook: >-
            Unless the directory was emptied on purpose, check the log for the damage. The old data is in damaged-… next
            to the new data. Check the disk before another node is affected.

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
          runbook: >-
            `omma collection show -c NAME` shows the target and measured recall, and `omma collection recall`
            measures it again. Raise the target with `omma collection update -c NAME --target-recall`. Searches with an
            accuracy below 1 also lower this metric.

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
          runbook: >-
            Enlarge the disk (in Kubernetes see "Larger disks" in docs/operations/kubernetes-upgrades.md), delete images, or add shard nodes to
            move replicas to.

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
          runbook: >-
            Add memory or shard nodes, or delete collections. `omma status` shows the memory use of each collection.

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
          runbook: Enlarge the disk or add shard nodes, before new images are rejected.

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
          runbook: >-
            encoder: add shard nodes or a GPU. proposals, unindexed: images arrive faster than the disks or the indexes
            can take them; slow down the ingest. reads: add shard nodes. responses: request fewer hits or attributes at a
            time, or raise --memory-limit-mib. disk: see OmmaDiskFull. requests: add coordinators. memory: add
            coordinators, or raise --request-memory-mib.

      - alert: OmmaUnindexedImagesHigh
        expr: omma_index_unindexed_images > 50000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} images of group {{ $labels.group }} are not indexed yet on {{ $labels.instance }}"
          description: >-
            They are searched exactly, so none is missed. But searches slow down, and at --max-unindexed writes are rejected.
          runbook: Slow down the ingest, or give the node more cores.

      - alert: OmmaFollowerLagging
        expr: omma_raft_follower_lag_entries > 4000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.peer }} is {{ $value }} log entries behind in group {{ $labels.group }}
          description: If it falls behind by more than --keep-logs, it needs a full snapshot.
          runbook: Check that the node is running, and check its disk (omma_log_fsync_seconds), CPU and network.

      - alert: OmmaFsyncSlow
        expr: histogram_quantile(0.99, rate(omma_log_fsync_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The p99 fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}
          description: Every acknowledged write waits for a majority's fsync.
          runbook: Move the data folder to a faster disk, or find out what else uses this one.

      - alert: OmmaEventLoopSlow
        expr: histogram_quantile(0.99, rate(omma_event_loop_delay_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The event loop of {{ $labels.instance }} is delayed by {{ $value | humanizeDuration }}
          description: Heartbeats are late, which can cause elections.
          runbook: Raise the CPU limit, or move the process. If it has enough CPU, report a bug and attach its metrics.

      - alert: OmmaJobFailed
        expr: max by (cluster, namespace, service, job, kind) (omma_jobs{state="failed"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} {{ $labels.kind }} jobs have failed"
          description: The jobs made no progress for too long, and remain incomplete until they are resumed.
          runbook: >-
            `omma jobs` shows the error. Fix the cause and run `omma jobs resume`, or run `omma jobs cancel`.

      - alert: OmmaJobStuck
        expr: max by (cluster, namespace, service, job, kind) (omma_job_stalled_seconds) > 120
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A {{ $labels.kind }} job has made no progress for {{ $value | humanizeDuration }}
          description: The job keeps retrying, and fails after --job-progress-deadline.
          runbook: >-
            `omma jobs` shows the last error. If there is none, the nodes are overloaded, or a slot move is stuck.

      - alert: OmmaConfigReloadFailed
        expr: omma_config_reload_failed_since_seconds > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has failed to reload {{ $labels.files }} since {{ $value | humanizeTimestamp }}"
          description: >-
            The files are missing or invalid, so the previous configuration remains in effect. Removed keys are still
            accepted, and the old certificate may expire.
          runbook: >-
            The log names the files and the error. Corrections take effect within two seconds. If a key must be revoked
            immediately, stop the process: it does not start with invalid files.

      - alert: OmmaOpenFiles
        expr: omma_process_open_files / omma_process_max_open_files > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: At the limit, the process cannot accept connections or open files.
          runbook: Raise the limit, and look for clients that keep opening connections.
