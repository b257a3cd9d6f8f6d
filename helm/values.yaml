# Default values of the Omma chart; see docs/operations/kubernetes.md. scripts/values-schema generates
# values.schema.json from this file: the comment above a key is its description, and `@schema` adds constraints.

# Base name of all resources. Defaults to a name derived from the release name.
fullnameOverride: ""  # @schema {maxLength: 40, pattern: "^([a-z]([-a-z0-9]*[a-z0-9])?)?$"}
# Labels to add to all resources and pods.
commonLabels: {}
# Security context of all pods. On OpenShift, the user and group IDs are omitted, because OpenShift assigns them.
podSecurityContext: {runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001}
# Annotations for the servers' ServiceAccount. Backups use a separate ServiceAccount.
serviceAccountAnnotations: {}

# Container images. All components use the same tag.
image:
  # Registry and path, such as registry.example.com/search. Defaults to the container runtime's registry.
  registry: ""
  # Image tag. Defaults to the chart's appVersion. Floating tags such as latest are rejected.
  tag: ""  # @schema {not: {enum: [latest, main, master]}}
  # Image pull policy.
  pullPolicy: IfNotPresent  # @schema {enum: [Always, IfNotPresent, Never]}
  # Names of image pull secrets.
  pullSecrets: []  # @schema {items: {type: string}}
  # Name of the coordinator's image.
  coordinator: omma-coordinator
  # Name of the shard node's image.
  shard: omma-shard
  # Name of the shard node's image with CUDA, used with shard.gpu.enabled and by encoders.
  shardCuda: omma-shard-cuda
  # Name of the CLI image.
  cli: omma-cli

# The layout of the data.
cluster:
  # Replication factor of each shard group. It is odd, because one more replica would tolerate no additional failure.
  # If an upgrade changes it, the cluster adds or removes replicas in the background.
  replication: 3  # @schema {enum: [1, 3, 5]}
  # Number of shard groups of a new cluster. With a multiple of shard.replicas, every node can lead the same number.
  groups: 3  # @schema {minimum: 1, maximum: 4096}

# Address on which the servers listen. Use "[::]" in IPv6 clusters.
bindAddress: 0.0.0.0  # @schema {enum: ["0.0.0.0", "[::]"]}

# Stateless coordinators, which serve the public API.
coordinator:
  # Number of pods, unless autoscaling is on.
  replicas: 2  # @schema {minimum: 1}
  # Use only the cluster with this ID, and later recoveries of it. Set it after a recovery from quorum loss.
  clusterId: ""
  # How long a deleted collection can be undeleted, up to 365d. With 0s, every deletion is permanent.
  deletedCollectionRetention: 7d  # @schema {pattern: "^[0-9]+[smhd]$"}
  # HorizontalPodAutoscaler based on CPU utilization.
  autoscaling:
    # Enables autoscaling.
    enabled: false
    # Minimum number of pods.
    minReplicas: 2  # @schema {minimum: 1}
    # Maximum number of pods.
    maxReplicas: 10  # @schema {minimum: 1}
    # Target CPU utilization, as a percentage of the CPU request.
    targetCPUPercent: 70  # @schema {minimum: 1, maximum: 100}
  # Service for clients.
  service:
    # Service type.
    type: ClusterIP  # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
    # Port of the gRPC API.
    port: 7700  # @schema {minimum: 1, maximum: 65535}
    # Service annotations, for example to configure a load balancer.
    annotations: {}
  # Resource requests and limits. There is no CPU limit, because throttling increases latency.
  resources:
    requests: {cpu: 500m, memory: 256Mi}
    limits: {memory: 1Gi}
  # Additional flags for omma-coordinator, such as --max-requests=2048.
  extraArgs: []  # @schema {items: {type: string}}
  # Additional environment variables.
  extraEnv: []
  # Additional volumes.
  extraVolumes: []
  # Additional volume mounts for the main container.
  extraVolumeMounts: []
  # Sidecar containers.
  sidecars: []
  # Priority class of the pods.
  priorityClassName: ""
  # Additional pod labels.
  podLabels: {}
  # Additional pod annotations.
  podAnnotations: {}
  # Node selector.
  nodeSelector: {}
  # Tolerations.
  tolerations: []
  # Affinity rules, in addition to a preference for different machines.
  affinity: {}
  # PodDisruptionBudget.
  podDisruptionBudget:
    # Creates the PodDisruptionBudget, unless there is only one pod.
    enabled: true
    # Maximum number of unavailable pods.
    maxUnavailable: 1  # @schema {minimum: 1}
  # Seconds to delay SIGTERM, so that load balancers stop sending requests first.
  preStopSeconds: 5  # @schema {minimum: 0, maximum: 60}
  # Total shutdown time in seconds, including preStopSeconds and up to 10 seconds for in-flight requests.
  terminationGracePeriodSeconds: 30  # @schema {minimum: 20}

# The web UI and the REST API, which use the same certificate and API keys as the gRPC API.
http:
  # Serves the web UI and the REST API.
  enabled: true
  # HTTP port of the coordinator Service.
  port: 8080  # @schema {minimum: 1, maximum: 65535}
  # Host names of the Ingress, the HTTPRoute or your own proxy. The Service's DNS names and all non-wildcard
  # tls.extraNames are also accepted.
  hosts: []  # @schema {items: {type: string, pattern: "^[a-z0-9.-]+$"}}
  # Allowed CORS origins for the REST API, such as https://shop.example.com.
  origins: []  # @schema {items: {type: string}}
  # Ingress for the hosts.
  ingress:
    # Creates the Ingress.
    enabled: false
    # Ingress class; the cluster's default if empty.
    className: ""
    # Annotations of the Ingress. Its controller must connect to the port with TLS.
    annotations: {}
    # Secret with the certificate for the hosts; the controller's default if empty.
    tlsSecret: ""
  # HTTPRoute for the hosts, with a BackendTLSPolicy. Needs the Gateway API 1.4 or later.
  route:
    # Gateways of the route, such as [{name: public, sectionName: https}]; no route if empty.
    parentRefs: []
    # ConfigMap with the ca.crt of the public certificate, for gateways that cannot read it from the certificate's secret.
    caConfigMap: ""

# The shard nodes, which store the data and encode images.
shard:
  # Number of pods. See scaleDown before reducing it.
  replicas: 3  # @schema {minimum: 1}
  # What happens when replicas is reduced. drain: a hook moves all data off the removed pods before the upgrade. reject:
  # an upgrade or rollback fails and prints the command to run. unsafe: the pods are removed without moving their data.
  scaleDown: drain  # @schema {enum: [drain, reject, unsafe]}
  # Timeout for draining, in seconds. `helm upgrade --timeout` must be at least as long.
  drainTimeoutSeconds: 3600  # @schema {minimum: 60}
  # Resource requests and limits. Half of the memory limit is for image processing, caches and overhead. Models (up to a
  # quarter of the limit) and indexes (0.34 KB per image and model, see docs/operations/sizing.md) share the other half.
  # Set --memory-limit-mib in extraArgs to change the split.
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi}
  # Size in MiB of each of the two caches (storage and embeddings). 0 selects 1/32 of the memory limit.
  cacheMib: 0  # @schema {minimum: 0}
  # Persistent volumes.
  persistence:
    # Size of each volume. To expand it later, see docs/operations/kubernetes.md.
    size: 20Gi  # @schema {pattern: "^[1-9][0-9]*(Mi|Gi|Ti)$"}
    # Storage class; the cluster's default if empty. Use fast local or network SSDs: every write waits for fsync.
    storageClass: ""
    # PersistentVolumeClaim retention policy when the release is uninstalled.
    whenDeleted: Retain  # @schema {enum: [Retain, Delete]}
    # PersistentVolumeClaim retention policy on scale-down. Delete loses data if pods are removed without draining.
    whenScaled: Retain  # @schema {enum: [Retain, Delete]}
  # Runs each shard node with a GPU and the CUDA image. A shared pool of encoders needs fewer GPUs.
  gpu:
    # Enables GPUs.
    enabled: false
    # Resource name of the GPU device plugin.
    resource: nvidia.com/gpu
    # GPUs per pod; only one is used.
    count: 1  # @schema {minimum: 1}
    # Runtime class, such as nvidia; the default class if empty.
    runtimeClassName: ""
    # Tolerations for GPU nodes.
    tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
  # Additional flags for omma-shard, such as --max-unindexed=200000.
  extraArgs: []  # @schema {items: {type: string}}
  # Additional environment variables.
  extraEnv: []
  # Additional volumes.
  extraVolumes: []
  # Additional volume mounts for the main container.
  extraVolumeMounts: []
  # Sidecar containers.
  sidecars: []
  # Priority class of the pods.
  priorityClassName: ""
  # Additional pod labels.
  podLabels: {}
  # Additional pod annotations.
  podAnnotations: {}
  # Node selector.
  nodeSelector: {}
  # Tolerations.
  tolerations: []
  # With required, each pod needs its own machine. With preferred, the failure of a shared one can stop the cluster.
  antiAffinity: required  # @schema {enum: [required, preferred]}
  # Further affinity rules, in addition to antiAffinity.
  affinity: {}
  # PodDisruptionBudget.
  podDisruptionBudget:
    # Creates the PodDisruptionBudget. Without it, draining two machines at once stops writes.
    enabled: true
    # Maximum number of unavailable pods. Writes stop if it exceeds half of cluster.replication.
    maxUnavailable: 1  # @schema {minimum: 1}
  # Timeout of the startup probe, in seconds. Startup includes replaying the log.
  startupTimeoutSeconds: 3600  # @schema {minimum: 60}
  # Seconds that a pod must be ready before the next one is replaced. Must be at least the cluster's DNS cache TTL,
  # because other pods may use the old address for that long.
  minReadySeconds: 30  # @schema {minimum: 0}
  # Seconds to delay SIGTERM, so that starting coordinators no longer discover this pod.
  preStopSeconds: 3  # @schema {minimum: 0, maximum: 60}
  # Total shutdown time in seconds: preStopSeconds, leadership transfer, in-flight requests and the final flush.
  terminationGracePeriodSeconds: 60  # @schema {minimum: 20}

# A pool of read replicas, which hold a copy of all data and serve searches, but never vote. They have the settings of
# the shard nodes, except for those below, and use no GPU. Suitable for spot instances.
readReplicas:
  # Creates the pool.
  enabled: false
  # Number of pods, unless autoscaling is on.
  replicas: 2  # @schema {minimum: 0, maximum: 100}
  # HorizontalPodAutoscaler based on CPU utilization.
  autoscaling:
    # Enables autoscaling.
    enabled: false
    # Minimum number of pods.
    minReplicas: 1  # @schema {minimum: 1, maximum: 100}
    # Maximum number of pods.
    maxReplicas: 6  # @schema {minimum: 1, maximum: 100}
    # Target CPU utilization, as a percentage of the CPU request.
    targetCPUPercent: 70  # @schema {minimum: 1, maximum: 100}
  # Overrides of shard.resources. A read replica needs the memory for all shard groups.
  resources: {}
  # Overrides of size and storageClass in shard.persistence. A pod's volume is deleted with the pod.
  persistence: {}
  # Priority class of the pods.
  priorityClassName: ""
  # Additional pod labels.
  podLabels: {}
  # Additional pod annotations.
  podAnnotations: {}
  # Node selector.
  nodeSelector: {}
  # Tolerations.
  tolerations: []
  # Affinity rules, in addition to a preference for different machines.
  affinity: {}

# A pool of stateless encoder nodes, which run models for all shard nodes. Suitable for spot instances.
encoders:
  # Creates the pool.
  enabled: false
  # Number of pods, unless autoscaling is on.
  replicas: 1  # @schema {minimum: 0}
  # Gives each pod one GPU and the CUDA image, with the resource, the runtime class and the tolerations of shard.gpu.
  gpu: true
  # Autoscaling by backlog, down to zero pods. Requires KEDA, and a Prometheus that uses monitoring.serviceMonitor.
  autoscaling:
    # URL of the Prometheus server. Autoscaling is disabled if empty.
    prometheus: ""  # @schema {pattern: "^(https?://.+)?$"}
    # Maximum number of pods.
    maxReplicas: 2  # @schema {minimum: 1}
    # Target number of remaining backfill images per pod. The first pod starts at 1% of this value.
    jobImagesPerPod: 100000  # @schema {minimum: 100}
    # Target number of images from upserts and searches in the encoder queues, per pod. The first pod starts at 10%.
    imagesPerPod: 300  # @schema {minimum: 10}
    # Idle time in seconds before scaling to zero.
    idleSeconds: 600  # @schema {minimum: 0}
  # Resource requests and limits, excluding the GPU. Each pod loads all models, and stores their files in an emptyDir.
  resources: {requests: {cpu: "2", memory: 4Gi}, limits: {memory: 8Gi}}
  # Additional flags for `omma-shard encoder`, such as --max-batch=64.
  extraArgs: []  # @schema {items: {type: string}}
  # Additional environment variables.
  extraEnv: []
  # Additional volumes.
  extraVolumes: []
  # Additional volume mounts.
  extraVolumeMounts: []
  # Priority class of the pods.
  priorityClassName: ""
  # Additional pod labels.
  podLabels: {}
  # Additional pod annotations.
  podAnnotations: {}
  # Node selector.
  nodeSelector: {}
  # Tolerations.
  tolerations: []

# Models. Specify each by its name in `omma model list` (such as siglip2), or as /models/FOLDER in models.volume.
models:
  # Default model of new collections; the built-in model if empty. Cannot be changed after the first install.
  default: ""
  # Additional models, which a Job uploads after each install and upgrade. Also accepts hub repositories (OWNER/NAME).
  extra: []  # @schema {items: {type: string, pattern: "^[^/]|^/models/."}, uniqueItems: true}
  # URL of a mirror of the model hub; the hub itself if empty.
  hub: ""  # @schema {pattern: "^(https://.+)?$"}
  # Volume that pods mount as /models, such as {persistentVolumeClaim: {claimName: models, readOnly: true}}.
  volume: {}
  # Memory use in MiB, by model name. Not needed for the recommended models with up to 8 cores or 4 GiB per pod.
  memoryMib: {}  # @schema {additionalProperties: {type: integer, minimum: 0}}

# Scheduled backups of all collections, to a bucket or a volume.
backup:
  # Cron schedule in UTC, such as "0 3 * * *". Backups are disabled if empty.
  schedule: ""  # @schema {pattern: "^(@.+|([^ ]+ +){4}[^ ]+)?$"}
  # Number of finished backups to keep.
  keep: 30  # @schema {minimum: 1}
  # Bucket for the backups, as s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX.
  bucket: ""  # @schema {pattern: "^((s3|gs|az)://.+)?$"}
  # URL of the object store; the cloud provider's if empty. With http://, backups are transferred unencrypted.
  endpoint: ""  # @schema {pattern: "^(https?://.+)?$"}
  # Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  existingSecret: ""
  # Annotations of the ServiceAccount of backups and the toolbox, such as a role with access to the bucket.
  serviceAccountAnnotations: {}
  # PersistentVolumeClaim for the backups, in place of a bucket. Pods mount it as /backups.
  existingClaim: ""
  # Hours without a successful backup before the OmmaBackupTooOld alert fires. Also the timeout of a backup Job.
  maxAgeHours: 26  # @schema {minimum: 1}

# Pods with the CLI image: hooks, tests, backups, the toolbox, and the pod that replaces shard pods.
cli:
  # Runs the toolbox: a pod with the admin key and access to the backups, for `kubectl exec`.
  toolbox: false
  # Resource requests and limits. A backup needs up to 24 MiB of memory per shard group, and 56 bytes per image.
  resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 1Gi}}
  # Additional environment variables, such as https_proxy. They also apply to model downloads.
  extraEnv: []
  # Priority class of the pods.
  priorityClassName: ""
  # Additional pod labels.
  podLabels: {}
  # Additional pod annotations.
  podAnnotations: {}
  # Node selector.
  nodeSelector: {}
  # Tolerations.
  tolerations: []
  # ConfigMap whose ca.crt contains the CAs to trust for the model hub and the object store; the public CAs if empty.
  caConfigMap: ""

# Spreads pods over zones if possible.
zoneSpread:
  # Adds a topology spread constraint.
  enabled: true
  # Node label that identifies the zone. Kubernetes 1.35 and later only copy topology.kubernetes.io/zone and
  # topology.kubernetes.io/region to pods. For any other label, set OMMA_ZONE in shard.extraEnv.
  topologyKey: topology.kubernetes.io/zone

# TLS for clients, and mutual TLS between coordinators and shard nodes.
tls:
  # Enables TLS. Without it, anyone whom the NetworkPolicies allow can read and change all data.
  enabled: true
  # Source of the certificates: generated (by a hook, kept during upgrades), existing (secrets below) or certManager.
  source: generated  # @schema {enum: [generated, existing, certManager]}
  # Additional DNS names for the public certificate. A generated certificate is not updated: to change its names, delete
  # the Secret RELEASE-tls-public before upgrading.
  extraNames: []  # @schema {items: {type: string}}
  # Secrets for source existing, each with tls.crt, tls.key and ca.crt.
  existing:
    # Certificate of the public port. Its names must include RELEASE.NAMESPACE.svc, which hooks and tests use.
    public: ""
    # Client certificate of the coordinators. Its names must include the URI omma://coordinator.
    coordinator: ""
    # Certificate of the shard nodes. Its names must include the URI omma://shard and the names of the pods,
    # including those of read replicas.
    shard: ""
    # Certificate of the encoders, if they are enabled. Its names must include the URI omma://encoder.
    encoder: ""
  # Settings for source certManager.
  certManager:
    # Issuer of the public certificate; the chart's CA if empty. It must sign cluster-internal names and provide ca.crt,
    # which rules out ACME. Certificates for mutual TLS always use the chart's CA.
    issuer: ""
    # Kind of the issuer.
    kind: Issuer  # @schema {enum: [Issuer, ClusterIssuer]}

# API keys and tokens.
auth:
  # Enables authentication. Without it, anyone who reaches the public port has all permissions.
  enabled: true
  # Secret with the file of API keys under `keys`, a key for the chart's hooks and tests under `admin`, and a key for
  # scheduled backups under `backup`. If empty, a hook generates it, and upgrades keep it.
  existingSecret: ""
  # Accepts JWTs from an identity provider, in addition to API keys.
  jwt:
    # URL of the OIDC issuer, exactly as in the `iss` claim. JWT authentication is disabled if empty.
    issuer: ""
    # Required `aud` claim. Separate several accepted values with commas.
    audience: ""
    # Rules that map claims to permissions, such as {claim: groups, value: staff, roles: [read], collections: [shop]}. See
    # docs/operations/sso.md. If empty, tokens need the claims `omma_roles` and `omma_collections`.
    claimMapping: []
    # ConfigMap with the issuer's certificate authority in ca.crt. If empty, the public authorities are trusted.
    caConfigMap: ""
    # ConfigMap with the issuer's public keys in jwks.json, instead of OIDC discovery. Coordinators reload it when it changes.
    jwksConfigMap: ""

# NetworkPolicies, which restrict the shard nodes' port to this release's pods if the network plugin enforces them.
networkPolicy:
  # Creates the NetworkPolicies.
  enabled: true
  # NetworkPolicy peers that may access the APIs and the web UI; unrestricted if empty.
  clients: []
  # NetworkPolicy peers that may read metrics, such as the namespace of Prometheus; none if empty.
  metrics: []
  # Additional egress rules for all pods. See helm/README.md for the default rules.
  extraEgress: []

# Logs and traces.
telemetry:
  # Log filter, such as warn,omma=debug. The default logs Omma's messages, but only problems from its libraries.
  log: ""
  # Log as JSON, one object per line.
  logJson: true
  # OTLP/gRPC endpoint for traces, such as http://collector.monitoring:4317 or https://otlp.example.com; none if empty. For
  # headers and certificates, see docs/operations/monitoring.md.
  otlpEndpoint: ""  # @schema {pattern: "^(https?://[^/@]+:[0-9]+|https://[^/@:]+)?$"}
  # Fraction of requests to trace, from 0 to 1.
  traceSample: 0.1  # @schema {type: number, minimum: 0, maximum: 1}

# Objects for the Prometheus operator and Grafana.
monitoring:
  # Adds the metrics of each collection and tenant, whose names everyone who may read metrics then sees.
  names: false
  # ServiceMonitor, which lets Prometheus read the metrics.
  serviceMonitor:
    # Creates the ServiceMonitor. Requires the Prometheus Operator CRDs, and networkPolicy.metrics.
    enabled: false
    # Scrape interval, at most 60s or 1m. With a longer interval, alerts would miss events.
    interval: 15s  # @schema {pattern: "^(([1-9]|[1-5][0-9]|60)s|1m)$"}
    # Labels that the operator selects by.
    labels: {}
  # PrometheusRule with alerts.
  prometheusRule:
    # Creates the alerts. Requires the Prometheus Operator CRDs.
    enabled: false
    # URL at which Omma's repository can be browsed. It is prepended to the path in each alert's runbook_url.
    runbookBaseUrl: ""
    # Labels that the operator selects by.
    labels: {}
  # Dashboards, as a ConfigMap for Grafana's sidecar.
  dashboards:
    # Creates the dashboards.
    enabled: false
    # Labels that the sidecar selects by.
    labels: {grafana_dashboard: "1"}
