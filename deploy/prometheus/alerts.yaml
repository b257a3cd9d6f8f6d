# Alerts for Omma. Each has a summary for people, and a runbook with instructions. Metrics: docs/operations/monitoring.md.
#
# Prometheus should scrape the admin ports of all coordinators and shard nodes of a cluster in their own job, with any name.
# The rules aggregate by `cluster`, `namespace`, `service` and `job`, as far as the targets have these labels: two Omma
# clusters must differ in one of them, or the healthy one hides the sick one.
# For events that end with their process or are repaired quickly, the rules look at the previous minutes. Rates are over five
# minutes: each needs at least two scrapes, so one per minute is enough.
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
            Check Prometheus's targets: does its configuration have them, can it reach the admin ports (7710, 7711;
            --admin-listen, NetworkPolicy), and do the processes run?

      - alert: OmmaProcessDown
        expr: up == 0 and on (cluster, job) group by (cluster, job) (last_over_time(omma_build_info[1d]))
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: The admin port of {{ $labels.instance }} does not answer
          description: >-
            The process is down, restarts again and again, or cannot be reached by Prometheus. The alert covers jobs that had
            Omma processes within the last day.
          runbook: >-
            Check whether the process runs, and the end of its log. omma status shows whether other nodes reach it. A node
            that stays away longer than --replace-after is replaced, if there is a spare one.

      - alert: OmmaProcessRestarts
        expr: changes(omma_process_start_time_seconds[15m]) > 1
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} was restarted {{ $value }} times in 15 minutes"
          description: It ends again and again, by itself or because it is killed.
          runbook: >-
            Its log says why it ended. If the log says nothing, the process was killed with SIGKILL: check the memory (the
            container's limit, and omma_process_resident_memory_bytes) and the liveness probe.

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
            Its log or its state could not be written or read. Its process ends and is restarted; the group continues with
            the other replicas. If the process ends before a scrape, OmmaProcessRestarts and OmmaProcessDown notice it.
          runbook: >-
            Read the node's log. The usual cause is a full or failing disk: free some space. If a store is damaged, the
            node moves it to a folder damaged-… next to the new data, and joins again as a new node.

      - alert: OmmaGroupOneFailureFromStop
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
          summary: Group {{ $labels.group }} has {{ $value }} replicas, but Prometheus sees fewer running ones
          description: >-
            A shard node that the cluster expects is down, or is not among Prometheus's targets, as for a pod that could not
            be scheduled.
          runbook: >-
            omma status shows which nodes are unreachable. If all are reachable, a target is missing in Prometheus.

      - alert: OmmaCoordinatorWithoutMap
        expr: omma_cluster_map_known == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The coordinator {{ $labels.instance }} has no cluster map
          description: It answers every request with CLUSTER_FORMING.
          runbook: >-
            Check its --shard-nodes, and whether it can reach them. Check whether the cluster is formed: the log of the shard
            nodes names the peers that they wait for.

      - alert: OmmaCoordinatorDisconnected
        expr: omma_cluster_map_age_seconds > 15
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: No shard node has answered the coordinator {{ $labels.instance }} for {{ $value | humanizeDuration }}
          description: It uses an old cluster map, and most requests probably fail.
          runbook: >-
            If this affects all coordinators, the shard nodes are down. If it affects one, check its network: NetworkPolicy,
            DNS, or its machine.

      - alert: OmmaErrors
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
          description: Only counts errors of the servers, not invalid requests and full queues.
          runbook: >-
            omma_rpc_errors_total has the reasons: GROUP_UNAVAILABLE and NODE_UNREACHABLE mean that nodes are down. For
            INTERNAL and DATA_LOSS see the nodes' logs.

  - name: omma-integrity
    rules:
      - alert: OmmaReplicaDiffers
        expr: >-
          omma_replica_diverged == 1
            or increase(omma_digest_mismatches_total[10m]) > 0
            or (omma_digest_mismatches_total > 0 unless omma_digest_mismatches_total offset 10m)
        labels:
          severity: critical
        annotations:
          summary: The replica of group {{ $labels.group }} on node {{ $labels.peer }} differs from its leader's
          description: >-
            Their digests at the same applied index differ, or did within ten minutes. This must never happen, even if the
            replica was rebuilt meanwhile.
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
          summary: "{{ $labels.pod }}{{ $labels.instance }} is another node than it was within the hour"
          description: >-
            The node found its stores damaged, or its data folder empty, and has joined again as a new node. Its replicas are
            rebuilt from the others.
          runbook: >-
            Unless somebody has emptied the folder, the log says what was damaged. The old data is in the folder damaged-…
            next to the new data. Check the disk before it happens to another node.

      - alert: OmmaRecallLow
        expr: >-
          sum by (cluster, namespace, service, job) (increase(omma_recall_found_total[1h]))
            / sum by (cluster, namespace, service, job) (increase(omma_recall_expected_total[1h])) < 0.9
            and sum by (cluster, namespace, service, job) (increase(omma_recall_expected_total[1h])) > 200
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Searches find {{ $value | humanizePercentage }} of what an exact search finds
          description: Measured by repeating a share of the queries with an exact search.
          runbook: >-
            `omma collection show` tells the target of each collection, and what its indexes have measured; `omma collection recall`
            measures it again. `omma collection update --target-recall` raises it. Searches with an accuracy below 1 count, too.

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
            The free space is below --min-free-disk. The node's leaderships move to nodes with more space; if there are none,
            new images are refused. Below half of the limit it writes no checkpoints, and below a quarter it stops all writes
            and waits.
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
            The node is near the memory limit of its container or machine. All shard groups with a replica on it refuse new
            images; searches and deletions continue.
          runbook: >-
            Give the node more memory, add shard nodes, or delete collections. `omma status` shows what each collection takes.

      - alert: OmmaDiskFillsUp
        expr: >-
          omma_disk_free_bytes < 2 * omma_disk_reserved_bytes
            or omma_disk_free_bytes < 0.15 * (omma_disk_free_bytes + sum without (store) (omma_store_bytes))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B left on its disk"
          description: >-
            Little more than --min-free-disk is free, or less than 15 % of the free space and the stores together.
            Checkpoints and moves of replicas need additional space.
          runbook: Enlarge the disk or add shard nodes, before new images are refused.

      - alert: OmmaQueueFull
        expr: >-
          rate(omma_shard_rejected_total[5m]) > 0 or rate(omma_coordinator_rejected_total[5m]) > 0
        # Waits longer than the effect of a single rejection.
        for: 6m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refuses requests: its queue {{ $labels.queue }} is full"
          description: Clients get RESOURCE_EXHAUSTED and should slow down.
          runbook: >-
            encoder: add shard nodes or a GPU. proposals, unindexed: images arrive faster than the disks or the graphs
            can take them; slow down the ingest. reads: add shard nodes. answers: ask for fewer hits or attributes at a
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
            They are searched exactly, so none is missed. But searches slow down, and at --max-unindexed writes are refused.
          runbook: Slow down the ingest, or give the node more cores.

      - alert: OmmaFollowerLags
        expr: omma_raft_follower_lag_entries > 4000
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: Node {{ $labels.peer }} lacks {{ $value }} entries of group {{ $labels.group }}
          description: If it lags by more than --keep-logs, it needs a whole snapshot.
          runbook: Check its disk (omma_log_fsync_seconds), CPU and network, and whether the node runs.

      - alert: OmmaFsyncSlow
        expr: histogram_quantile(0.99, rate(omma_log_fsync_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: One in a hundred log writes of {{ $labels.instance }} takes {{ $value | humanizeDuration }}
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
          runbook: The process has too little CPU; raise its limit or move it. If it has enough, report it with its metrics.

      - alert: OmmaJobFailed
        expr: max by (cluster, namespace, service, job, kind) (omma_jobs{state="failed"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} jobs of the kind {{ $labels.kind }} have failed"
          description: They made no progress for too long. Their work stays undone until somebody resumes them.
          runbook: >-
            `omma jobs` shows the reason. Remove its cause and run `omma jobs resume`, or give the job up with
            `omma jobs cancel`.

      - alert: OmmaJobStuck
        expr: max by (cluster, namespace, service, job, kind) (omma_job_stalled_seconds) > 120
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: A job of the kind {{ $labels.kind }} has made no progress for {{ $value | humanizeDuration }}
          description: It tries again, and fails if this lasts (--job-progress-deadline).
          runbook: >-
            `omma jobs` shows its problem. If there is none, the nodes are too busy to finish even one image, or a move
            of slots is stuck.

      - alert: OmmaConfigReloadFailed
        expr: omma_config_reload_failed_since_seconds > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use its new {{ $labels.files }}, since {{ $value | humanizeTimestamp }}"
          description: >-
            The files changed or are missing, and their new content cannot be used, so the old content stays in use. A
            removed key is still valid, and an old certificate may expire.
          runbook: >-
            The process's log names the files and the problem ("cannot be used: the old one stays"). Correct them: changes
            are read within two seconds. If a key must be revoked at once, stop the process: it does not start with files
            that cannot be used.

      - alert: OmmaOpenFiles
        expr: omma_process_open_files / omma_process_max_open_files > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          description: At the limit it can accept no connections and open no files.
          runbook: Raise the limit, and look for clients that keep opening connections.
