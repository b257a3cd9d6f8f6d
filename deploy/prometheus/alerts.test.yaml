# Unit tests for the alert rules. Run them with: promtool test rules deploy/prometheus/alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 15s
tests:
  - name: replicas that diverged briefly are reported for ten minutes
    interval: 15s
    input_series:
      # The replica was rebuilt within 15 s, so no scrape has seen omma_replica_diverged at 1.
      - series: omma_digest_mismatches_total{instance="n1", group="2", peer="7"}
        values: 0x4 1x100
      - series: omma_replica_diverged{instance="n1", group="2", peer="7"}
        values: 0x104
      # The first comparison by a new leader.
      - series: omma_digest_mismatches_total{instance="n3", group="1", peer="7"}
        values: _x8 1x100
      - series: omma_digest_mismatches_total{instance="n2", group="2", peer="8"}
        values: 0x104
    alert_rule_test:
      - {eval_time: 1m, alertname: OmmaReplicaDiverged, exp_alerts: []}
      - {eval_time: 20m, alertname: OmmaReplicaDiverged, exp_alerts: []}
    promql_expr_test:
      - expr: count by (instance, group, peer) (ALERTS{alertname="OmmaReplicaDiverged", severity="critical"})
        eval_time: 90s
        exp_samples: [{labels: '{instance="n1", group="2", peer="7"}', value: 1}]
      - expr: count by (instance, group, peer) (ALERTS{alertname="OmmaReplicaDiverged", severity="critical"})
        eval_time: 10m
        exp_samples:
          - {labels: '{instance="n1", group="2", peer="7"}', value: 1}
          - {labels: '{instance="n3", group="1", peer="7"}', value: 1}

  - name: failures that end a process are still reported after its restart
    interval: 15s
    input_series:
      # Seen by one scrape.
      - series: omma_raft_running{instance="n1", group="1"}
        values: 1x3 0 1x120
      - series: omma_raft_running{instance="n2", group="1"}
        values: 1x124
      # Restarted between scrapes: once, as in an upgrade, or repeatedly.
      - series: omma_process_start_time_seconds{instance="n2"}
        values: 100x10 300x114
      - series: omma_process_start_time_seconds{instance="n3"}
        values: 100x10 300x5 400x5 500x104
      - series: omma_replicas_rebuilt_total{instance="n1"}
        values: 0x10 1x114
      - series: omma_replicas_rebuilt_total{instance="n2"}
        values: 0x124
      # Its stores were damaged, so it has joined as a new node.
      - series: omma_node_info{instance="n1", node="7", zone="a"}
        values: 1x10 _x114
      - series: omma_node_info{instance="n1", node="9", zone="a"}
        values: _x11 1x113
      # Still the same node after it has joined and learned its zone.
      - series: omma_node_info{instance="n2", node="8", zone=""}
        values: 0x5 1x5 _x114
      - series: omma_node_info{instance="n2", node="8", zone="a"}
        values: _x11 1x113
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname!="OmmaMetricsMissing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OmmaReplicaStopped", instance="n1"}', value: 1}
          - {labels: '{alertname="OmmaProcessRestarts", instance="n3"}', value: 1}
          - {labels: '{alertname="OmmaReplicaRebuilt", instance="n1"}', value: 1}
          - {labels: '{alertname="OmmaNodeRejoinedEmpty", instance="n1"}', value: 1}
      - expr: count by (alertname, instance) (ALERTS{alertname!="OmmaMetricsMissing"})
        eval_time: 30m
        exp_samples:
          - {labels: '{alertname="OmmaNodeRejoinedEmpty", instance="n1"}', value: 1}

  - name: a pod that has lost its disk is identified by its name, because its address changes
    interval: 15s
    input_series:
      # Evicted, and started again without its disk.
      - series: omma_node_info{namespace="search", pod="omma-shard-0", instance="10.0.0.1:7711", node="7"}
        values: 1x10 _x114
      - series: omma_node_info{namespace="search", pod="omma-shard-0", instance="10.0.0.9:7711", node="9"}
        values: _x11 1x113
      # Evicted, and started again with its disk.
      - series: omma_node_info{namespace="search", pod="omma-shard-1", instance="10.0.0.2:7711", node="8"}
        values: 1x10 _x114
      - series: omma_node_info{namespace="search", pod="omma-shard-1", instance="10.0.0.10:7711", node="8"}
        values: _x11 1x113
      # Has an address that another pod had before.
      - series: omma_node_info{namespace="search", pod="omma-shard-2", instance="10.0.0.3:7711", node="10"}
        values: 1x10 _x114
      - series: omma_node_info{namespace="search", pod="omma-shard-2", instance="10.0.0.1:7711", node="10"}
        values: _x11 1x113
      # A pod with the same name in another namespace.
      - series: omma_node_info{namespace="other", pod="omma-shard-1", instance="10.0.1.2:7711", node="11"}
        values: 1x124
    alert_rule_test:
      - eval_time: 10m
        alertname: OmmaNodeRejoinedEmpty
        exp_alerts:
          - exp_labels: {severity: warning, namespace: search, pod: omma-shard-0}
            exp_annotations:
              summary: omma-shard-0 has rejoined with a new node ID in the last hour
              description: >-
                The node found its stores damaged or its data directory empty, and rejoined as a new node. Its replicas are
                being rebuilt from the other nodes.
              runbook_url: docs/operations/runbooks.md#ommanoderejoinedempty

  - name: missing metrics raise an alert
    interval: 15s
    input_series:
      - series: up{job="others"}
        values: 1x100
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{alertname="OmmaMetricsMissing"}', value: 1}]

  - name: unreachable processes are identified by their job
    interval: 15s
    input_series:
      - series: up{job="omma", instance="n1"}
        values: 1x120
      # One target has stopped, and one has never responded.
      - series: up{job="omma", instance="n2"}
        values: 1x20 0x100
      - series: up{job="omma", instance="n3"}
        values: 0x120
      - series: up{job="others", instance="x"}
        values: 0x120
      - series: omma_build_info{job="omma", instance="n1"}
        values: 1x120
      - series: omma_build_info{job="omma", instance="n2"}
        values: 1x20 _x100
      # All processes of another cluster, which has its own job.
      - series: up{job="second", instance="m1"}
        values: 1x20 0x100
      - series: omma_build_info{job="second", instance="m1"}
        values: 1x20 _x100
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OmmaProcessDown", job="omma", instance="n2"}', value: 1}
          - {labels: '{alertname="OmmaProcessDown", job="omma", instance="n3"}', value: 1}
          - {labels: '{alertname="OmmaProcessDown", job="second", instance="m1"}', value: 1}

  - name: a healthy cluster does not hide a broken one in the same Prometheus
    interval: 15s
    input_series:
      - series: omma_build_info{namespace="healthy", instance="n1"}
        values: 1x480
      # In the broken cluster, group 1 has no leader and lacks one of five replicas, and group 2 has one of three left.
      - series: omma_raft_leader{namespace="healthy", instance="n1", group="1"}
        values: 1x480
      - series: omma_raft_leader{namespace="broken", instance="n1", group="1"}
        values: 0x480
      - series: omma_raft_leader{namespace="broken", instance="n2", group="1"}
        values: 0x480
      - series: omma_raft_voters{namespace="healthy", instance="n1", group="1"}
        values: 1x480
      - series: omma_raft_running{namespace="healthy", instance="n1", group="1"}
        values: 1x480
      - series: omma_raft_voters{namespace="broken", instance="n1", group="1"}
        values: 5x480
      - series: omma_raft_running{namespace="broken", instance="n1", group="1"}
        values: 1x480
      - series: omma_raft_running{namespace="broken", instance="n2", group="1"}
        values: 1x480
      - series: omma_raft_running{namespace="broken", instance="n3", group="1"}
        values: 1x480
      - series: omma_raft_running{namespace="broken", instance="n4", group="1"}
        values: 1x480
      - series: omma_raft_voters{namespace="broken", instance="n1", group="2"}
        values: 3x480
      - series: omma_raft_running{namespace="broken", instance="n1", group="2"}
        values: 1x480
      - series: omma_raft_voters{namespace="healthy", instance="n1", group="2"}
        values: 3x480
      - series: omma_raft_running{namespace="healthy", instance="n1", group="2"}
        values: 1x480
      - series: omma_raft_running{namespace="healthy", instance="n2", group="2"}
        values: 1x480
      - series: omma_raft_running{namespace="healthy", instance="n3", group="2"}
        values: 1x480
      # In the broken cluster, a tenth of the searches fail, and recall is 0.8. The healthy one has a hundred times as
      # many.
      - series: omma_rpc_requests_total{namespace="broken", instance="c1", rpc="omma.v1.SearchService/Search", code="OK"}
        values: 0+9x480
      - series: omma_rpc_requests_total{namespace="broken", instance="c1", rpc="omma.v1.SearchService/Search", code="UNAVAILABLE"}
        values: 0+1x480
      - series: omma_rpc_requests_total{namespace="healthy", instance="c1", rpc="omma.v1.SearchService/Search", code="OK"}
        values: 0+1000x480
      - series: omma_recall_found_total{namespace="broken", instance="n1"}
        values: 0+8x480
      - series: omma_recall_expected_total{namespace="broken", instance="n1"}
        values: 0+10x480
      - series: omma_recall_found_total{namespace="healthy", instance="n1"}
        values: 0+1000x480
      - series: omma_recall_expected_total{namespace="healthy", instance="n1"}
        values: 0+1000x480
      # One coordinator has no cluster map, another an old one.
      - series: omma_cluster_map_known{namespace="broken", instance="c1"}
        values: 0x480
      - series: omma_cluster_map_known{namespace="healthy", instance="c1"}
        values: 1x480
      - series: omma_cluster_map_age_seconds{namespace="broken", instance="c2"}
        values: 0+15x480
      - series: omma_cluster_map_age_seconds{namespace="healthy", instance="c1"}
        values: 1x480
    promql_expr_test:
      - expr: count by (alertname, namespace, group) (ALERTS{alertstate="firing"})
        eval_time: 100m
        exp_samples:
          - {labels: '{alertname="OmmaGroupWithoutLeader", namespace="broken", group="1"}', value: 1}
          - {labels: '{alertname="OmmaQuorumAtRisk", namespace="broken", group="2"}', value: 1}
          - {labels: '{alertname="OmmaReplicaMissing", namespace="broken", group="1"}', value: 1}
          - {labels: '{alertname="OmmaReplicaMissing", namespace="broken", group="2"}', value: 1}
          - {labels: '{alertname="OmmaHighErrorRate", namespace="broken"}', value: 1}
          - {labels: '{alertname="OmmaRecallLow", namespace="broken"}', value: 1}
          - {labels: '{alertname="OmmaCoordinatorWithoutMap", namespace="broken"}', value: 1}
          - {labels: '{alertname="OmmaCoordinatorDisconnected", namespace="broken"}', value: 1}

  - name: low recall is only reported after enough measurements
    interval: 1m
    input_series:
      - series: omma_recall_found_total{instance="n1"}
        values: 0+8x120
      - series: omma_recall_expected_total{instance="n1"}
        values: 0+10x120
    promql_expr_test:
      - expr: count(ALERTS{alertname="OmmaRecallLow", alertstate="firing"}) or vector(0)
        eval_time: 10m
        exp_samples: [{value: 0}]
      - expr: count(ALERTS{alertname="OmmaRecallLow", alertstate="firing"}) or vector(0)
        eval_time: 100m
        exp_samples: [{value: 1}]

  - name: nearly full disks are reported before they are full
    interval: 15s
    input_series:
      - series: omma_disk_free_bytes{instance="full"}
        values: 500x80
      - series: omma_disk_reserved_bytes{instance="full"}
        values: 512x80
      # Much more free space than reserved, but only a tenth of the disk.
      - series: omma_disk_free_bytes{instance="large"}
        values: 10000x80
      - series: omma_disk_reserved_bytes{instance="large"}
        values: 512x80
      - series: omma_store_bytes{instance="large", store="raft"}
        values: 20000x80
      - series: omma_store_bytes{instance="large", store="state"}
        values: 70000x80
      # Hardly any data, on a small disk.
      - series: omma_disk_free_bytes{instance="small"}
        values: 1000x80
      - series: omma_disk_reserved_bytes{instance="small"}
        values: 512x80
      - series: omma_store_bytes{instance="small", store="state"}
        values: 10x80
      - series: omma_memory_free_bytes{instance="full"}
        values: 0x80
      - series: omma_memory_free_bytes{instance="small"}
        values: 1x80
      # The check of free space is turned off.
      - series: omma_disk_free_bytes{instance="free"}
        values: 400x80
      - series: omma_disk_reserved_bytes{instance="free"}
        values: 0x80
      - series: omma_store_bytes{instance="free", store="state"}
        values: 100x80
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing", alertname!="OmmaMetricsMissing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OmmaDiskFull", instance="full"}', value: 1}
          - {labels: '{alertname="OmmaMemoryFull", instance="full"}', value: 1}
          - {labels: '{alertname="OmmaDiskFillingUp", instance="full"}', value: 1}
          - {labels: '{alertname="OmmaDiskFillingUp", instance="large"}', value: 1}
          - {labels: '{alertname="OmmaDiskFillingUp", instance="small"}', value: 1}

  - name: a lasting fallback to the CPU raises an alert, a brief one does not
    interval: 15s
    input_series:
      - series: omma_model_cpu_fallback{instance="failed", model="siglip2"}
        values: 0x8 1x32
      - series: omma_model_cpu_fallback{instance="failed", model="small"}
        values: 0x40
      - series: omma_model_cpu_fallback{instance="brief", model="siglip2"}
        values: 0x32 1x8
      - series: omma_model_cpu_fallback{instance="recovered", model="siglip2"}
        values: 1x32 0x8
    promql_expr_test:
      - expr: count by (alertname, instance, model) (ALERTS{alertstate="firing", alertname!="OmmaMetricsMissing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OmmaGpuFallback", instance="failed", model="siglip2"}', value: 1}

  - name: overloaded processes raise alerts, idle ones do not
    interval: 15s
    input_series:
      - series: omma_shard_rejected_total{instance="n1", queue="encoder"}
        values: 0+3x60
      - series: omma_shard_rejected_total{instance="n2", queue="encoder"}
        values: 0x60
      # Rejected requests only once.
      - series: omma_shard_rejected_total{instance="n3", queue="encoder"}
        values: 0x20 3x40
      - series: omma_coordinator_rejected_total{instance="c1", queue="requests"}
        values: 0+3x60
      - series: omma_index_unindexed_images{instance="n1", group="1"}
        values: 60000x60
      - series: omma_index_unindexed_images{instance="n2", group="1"}
        values: 100x60
      - series: omma_raft_follower_lag_entries{instance="n1", group="1", peer="7"}
        values: 9000x60
      - series: omma_log_fsync_seconds_bucket{instance="n1", le="0.25"}
        values: 0+1x60
      - series: omma_log_fsync_seconds_bucket{instance="n1", le="1"}
        values: 0+9x60
      - series: omma_log_fsync_seconds_bucket{instance="n1", le="+Inf"}
        values: 0+9x60
      # So many fast writes that the average of both instances is fast.
      - series: omma_log_fsync_seconds_bucket{instance="n2", le="0.25"}
        values: 0+10000x60
      - series: omma_log_fsync_seconds_bucket{instance="n2", le="1"}
        values: 0+10000x60
      - series: omma_log_fsync_seconds_bucket{instance="n2", le="+Inf"}
        values: 0+10000x60
      - series: omma_event_loop_delay_seconds_bucket{instance="n1", le="0.25"}
        values: 0+1x60
      - series: omma_event_loop_delay_seconds_bucket{instance="n1", le="1"}
        values: 0+9x60
      - series: omma_event_loop_delay_seconds_bucket{instance="n1", le="+Inf"}
        values: 0+9x60
      # One file is corrected at once, the other is not.
      - series: omma_config_reload_failed_since_seconds{instance="c1", files="api_keys"}
        values: 0x20 1764300000 0x40
      - series: omma_config_reload_failed_since_seconds{instance="c2", files="key_set"}
        values: 0x20 1764300000x40
      - series: omma_process_open_files{instance="n1"}
        values: 900x60
      - series: omma_process_max_open_files{instance="n1"}
        values: 1024x60
      - series: omma_build_info{instance="n1"}
        values: 1x60
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 14m
        exp_samples:
          - {labels: '{alertname="OmmaQueueFull"}', value: 2}
          - {labels: '{alertname="OmmaUnindexedImagesHigh"}', value: 1}
          - {labels: '{alertname="OmmaFollowerLagging"}', value: 1}
          - {labels: '{alertname="OmmaFsyncSlow"}', value: 1}
          - {labels: '{alertname="OmmaEventLoopSlow"}', value: 1}
          - {labels: '{alertname="OmmaConfigReloadFailed"}', value: 1}
          - {labels: '{alertname="OmmaOpenFiles"}', value: 1}
      - expr: ALERTS{alertname="OmmaConfigReloadFailed", alertstate="firing"}
        eval_time: 6m30s
        exp_samples:
          - labels: >-
              ALERTS{alertname="OmmaConfigReloadFailed", alertstate="firing", severity="critical", instance="c2", files="key_set"}
            value: 1

  - name: a job that is stuck and then fails, as two nodes report it
    interval: 1m
    input_series:
      - {series: 'omma_job_stalled_seconds{instance="n1", kind="backfill"}', values: 0+60x5 0x10}
      - {series: 'omma_job_stalled_seconds{instance="n1", kind="find_duplicates"}', values: 30x15}
      - {series: 'omma_jobs{instance="n1", kind="backfill", state="failed"}', values: 0x5 1x10}
      - {series: 'omma_jobs{instance="n2", kind="backfill", state="failed"}', values: 0x5 1x10}
      - {series: 'omma_jobs{instance="n1", kind="find_duplicates", state="paused"}', values: 1x15}
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertname=~"OmmaJob.*", alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OmmaJobStuck"}', value: 1}
      - expr: count by (alertname) (ALERTS{alertname=~"OmmaJob.*", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OmmaJobFailed"}', value: 1}

  - name: an erasure that takes longer than four hours
    interval: 1m
    input_series:
      - {series: 'omma_erasure_pending_seconds{instance="n1"}', values: 0+60x250}
      - {series: 'omma_erasure_pending_seconds{instance="n2"}', values: 0+60x200 0x50}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname="OmmaErasureOverdue", alertstate="firing"})
        eval_time: 245m
        exp_samples:
          - {labels: '{alertname="OmmaErasureOverdue", instance="n1"}', value: 1}

  - name: one scrape per minute is enough for rates
    interval: 1m
    input_series:
      - series: omma_rpc_requests_total{instance="c1", rpc="omma.v1.SearchService/Search", code="OK"}
        values: 0+90x30
      - series: omma_rpc_requests_total{instance="c1", rpc="omma.v1.SearchService/Search", code="UNAVAILABLE"}
        values: 0+10x30
      - series: omma_shard_rejected_total{instance="n1", queue="encoder"}
        values: 0+3x30
      - series: omma_coordinator_rejected_total{instance="c1", queue="requests"}
        values: 0+3x30
      - series: omma_build_info{instance="n1"}
        values: 1x30
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OmmaHighErrorRate"}', value: 1}
          - {labels: '{alertname="OmmaQueueFull", instance="n1"}', value: 1}
          - {labels: '{alertname="OmmaQueueFull", instance="c1"}', value: 1}

  - name: a zone with at least half of the voters is reported
    interval: 1m
    input_series:
      - {series: 'omma_raft_voters{namespace="spread", group="1"}', values: 3x20}
      - {series: 'omma_raft_zone_voters{namespace="spread", group="1", voter_zone="a"}', values: 1x20}
      - {series: 'omma_raft_zone_voters{namespace="spread", group="1", voter_zone="b"}', values: 1x20}
      - {series: 'omma_raft_zone_voters{namespace="spread", group="1", voter_zone="c"}', values: 1x20}
      - {series: 'omma_raft_voters{namespace="uneven", group="1"}', values: 3x20}
      - {series: 'omma_raft_zone_voters{namespace="uneven", group="1", voter_zone="a"}', values: 2x20}
      - {series: 'omma_raft_zone_voters{namespace="uneven", group="1", voter_zone="b"}', values: 1x20}
      - {series: 'omma_raft_voters{namespace="half", group="1"}', values: 4x20}
      - {series: 'omma_raft_zone_voters{namespace="half", group="1", voter_zone="a"}', values: 1x20}
      - {series: 'omma_raft_zone_voters{namespace="half", group="1", voter_zone="b"}', values: 2x20}
      - {series: 'omma_raft_zone_voters{namespace="half", group="1", voter_zone="c"}', values: 1x20}
      - {series: 'omma_raft_voters{namespace="no-zones", group="1"}', values: 3x20}
      - {series: 'omma_raft_zone_voters{namespace="no-zones", group="1", voter_zone=""}', values: 3x20}
      - {series: 'omma_raft_voters{namespace="one-node", group="1"}', values: 1x20}
      - {series: 'omma_raft_zone_voters{namespace="one-node", group="1", voter_zone="a"}', values: 1x20}
    promql_expr_test:
      - expr: count by (alertname, namespace, voter_zone) (ALERTS{alertname="OmmaQuorumInOneZone", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OmmaQuorumInOneZone", namespace="uneven", voter_zone="a"}', value: 1}
          - {labels: '{alertname="OmmaQuorumInOneZone", namespace="half", voter_zone="b"}', value: 1}

  - name: a certificate raises one alert until it is renewed
    interval: 1m
    input_series:
      - {series: 'omma_certificate_expiry_timestamp_seconds{instance="15-days"}', values: 1296000x20}
      - {series: 'omma_certificate_expiry_timestamp_seconds{instance="13-days"}', values: 1123200x20}
      - {series: 'omma_certificate_expiry_timestamp_seconds{instance="1-day"}', values: 86400x20}
      - {series: 'omma_certificate_expiry_timestamp_seconds{instance="expired"}', values: 1x20}
      - {series: 'omma_certificate_expiry_timestamp_seconds{instance="renewed"}', values: 86400x10 7776000x10}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname=~"OmmaCertificate.*", alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="OmmaCertificateExpiresSoon", instance="13-days"}', value: 1}
          - {labels: '{alertname="OmmaCertificateExpiryImminent", instance="1-day"}', value: 1}
          - {labels: '{alertname="OmmaCertificateExpiryImminent", instance="expired"}', value: 1}

  - name: only a lasting outage of the issuer raises an alert
    interval: 1m
    input_series:
      - {series: 'omma_oidc_issuer_unavailable{instance="brief"}', values: 0x7 1x2}
      - {series: 'omma_oidc_issuer_unavailable{instance="lasting"}', values: 1x10}
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertname="OmmaIssuerUnavailable", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OmmaIssuerUnavailable", instance="lasting"}', value: 1}
