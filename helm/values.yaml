# Values of Omma's chart. scripts/values-schema generates values.schema.json from this file: the comment above a key is its
# description, and `@schema` after it has its constraints. docs/operations/kubernetes.md explains how to use them.

# Name of all objects; derived from the release's name if empty.
fullnameOverride: ""  # @schema {maxLength: 40, pattern: "^([a-z]([-a-z0-9]*[a-z0-9])?)?$"}
# Labels of all objects and pods.
commonLabels: {}
# Security context of all pods. On OpenShift the chart leaves out the user and the groups, which OpenShift assigns.
podSecurityContext: {runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001}
# Annotations of the servers' ServiceAccount. Backups have an account of their own.
serviceAccountAnnotations: {}

# Images, one for each kind of process, all with the same tag.
image:
  # Registry and path, such as registry.example.com/search; the container runtime's default if empty.
  registry: ""
  # Tag of all images; the chart's appVersion if empty. Moving tags such as latest are refused.
  tag: ""  # @schema {not: {enum: [latest, main, master]}}
  # When to pull images.
  pullPolicy: IfNotPresent  # @schema {enum: [Always, IfNotPresent, Never]}
  # Secrets for pulling images.
  pullSecrets: []  # @schema {items: {type: string}}
  # Name of the coordinator's image.
  coordinator: omma-coordinator
  # Name of the shard node's image.
  shard: omma-shard
  # Name of the shard node's image with CUDA, used with shard.gpu.enabled and by encoders.
  shardCuda: omma-shard-cuda
  # Name of the command line's image.
  cli: omma-cli

# Settings that are fixed when the cluster is formed. Later changes have no effect on an existing cluster.
cluster:
  # Replicas of each shard group. An even number would survive no more failures than the next smaller odd one.
  replication: 3  # @schema {enum: [1, 3, 5]}
  # Number of shard groups. With a multiple of shard.replicas, every node can lead the same number of groups.
  groups: 3  # @schema {minimum: 1, maximum: 4096}

# Address on which servers listen; "[::]" for clusters with IPv6.
bindAddress: 0.0.0.0  # @schema {enum: ["0.0.0.0", "[::]"]}

# The coordinators, which serve the public API and keep no state.
coordinator:
  # Number of pods, unless autoscaling is on.
  replicas: 2  # @schema {minimum: 1}
  # Scaling by CPU use.
  autoscaling:
    # Turns autoscaling on.
    enabled: false
    # Smallest number of pods.
    minReplicas: 2  # @schema {minimum: 1}
    # Largest number of pods.
    maxReplicas: 10  # @schema {minimum: 1}
    # Target CPU use, in percent of the requested CPU.
    targetCPUPercent: 70  # @schema {minimum: 1, maximum: 100}
  # Service for clients.
  service:
    # Kind of service.
    type: ClusterIP  # @schema {enum: [ClusterIP, NodePort, LoadBalancer]}
    # Port of the gRPC API.
    port: 7700  # @schema {minimum: 1, maximum: 65535}
    # Annotations of the service, such as those of load balancers.
    annotations: {}
  # Resources of a pod. There is no CPU limit, because throttling costs latency.
  resources:
    requests: {cpu: 500m, memory: 256Mi}
    limits: {memory: 1Gi}
  # Additional flags of omma-coordinator, such as --max-requests=2048.
  extraArgs: []  # @schema {items: {type: string}}
  # Additional environment variables, as in a pod.
  extraEnv: []
  # Additional volumes of the pods.
  extraVolumes: []
  # Additional mounts of Omma's container.
  extraVolumeMounts: []
  # Additional containers of the pods.
  sidecars: []
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of nodes that the pods may run on.
  nodeSelector: {}
  # Taints that the pods tolerate.
  tolerations: []
  # Replaces the default affinity: different nodes if possible.
  affinity: {}
  # PodDisruptionBudget.
  podDisruptionBudget:
    # Creates the PodDisruptionBudget, unless there is only one pod.
    enabled: true
    # Most pods that may be unavailable at once.
    maxUnavailable: 1  # @schema {minimum: 1}
  # Seconds to wait before SIGTERM, until no new requests arrive.
  preStopSeconds: 5  # @schema {minimum: 0, maximum: 60}
  # Seconds for the whole shutdown, including the wait above and running requests (at most 10).
  terminationGracePeriodSeconds: 30  # @schema {minimum: 20}

# The web page and the REST API, with the certificate and the keys of the gRPC API.
http:
  # Opens their port.
  enabled: true
  # Their port of the coordinators' service.
  port: 8080  # @schema {minimum: 1, maximum: 65535}
  # Host names of the Ingress, the route or your own proxy. The port also answers to the service's names, and to
  # tls.extraNames that are not wildcards.
  hosts: []  # @schema {items: {type: string, pattern: "^[a-z0-9.-]+$"}}
  # Other web sites whose pages may use the REST API, such as https://shop.example.com.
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

# The shard nodes, which store the data and encode pictures.
shard:
  # Number of pods. Before you reduce it, see scaleDown.
  replicas: 3  # @schema {minimum: 1}
  # What to do when replicas is reduced. drain: a hook moves all data off the removed pods before the upgrade. refuse: the
  # upgrade fails and prints the command to run. unsafe: the pods are removed with their data.
  scaleDown: drain  # @schema {enum: [drain, refuse, unsafe]}
  # Longest time for draining, in seconds. `helm upgrade --timeout` must not be shorter.
  drainSeconds: 3600  # @schema {minimum: 60}
  # Resources of a pod. Half of the memory limit is for the index, which needs about 400 bytes per image once it is large.
  # The other half is for pictures, caches and the process; --memory-limit-mib in extraArgs changes that.
  resources:
    requests: {cpu: "1", memory: 2Gi}
    limits: {memory: 4Gi}
  # Size of each of the two caches in MiB: of the store, and of the embeddings that searches read. 0: 1/32 of the memory
  # limit.
  cacheMib: 0  # @schema {minimum: 0}
  # Disks.
  persistence:
    # Size of each disk. To enlarge it later, follow docs/operations/kubernetes-upgrades.md.
    size: 20Gi  # @schema {pattern: "^[1-9][0-9]*(Mi|Gi|Ti)$"}
    # Storage class; the cluster's default if empty. Use fast local or network SSDs: every write waits for fsync.
    storageClass: ""
    # What happens to the disks when the release is deleted. Retain: they are kept until somebody deletes them.
    whenDeleted: Retain  # @schema {enum: [Retain, Delete]}
    # What happens to the disks of removed pods. Delete loses data if pods are removed without draining.
    whenScaled: Retain  # @schema {enum: [Retain, Delete]}
  # Gives each shard node a GPU, and the CUDA image. A pool of encoders needs fewer cards.
  gpu:
    # Turns GPUs on.
    enabled: false
    # The resource that the device plugin offers.
    resource: nvidia.com/gpu
    # GPUs per pod; only one is used.
    count: 1  # @schema {minimum: 1}
    # Runtime class, such as nvidia; the default class if empty.
    runtimeClassName: ""
    # Taints of GPU nodes that the pods tolerate.
    tolerations: [{key: nvidia.com/gpu, operator: Exists, effect: NoSchedule}]
  # Additional flags of omma-shard, such as --max-unindexed=200000.
  extraArgs: []  # @schema {items: {type: string}}
  # Additional environment variables, as in a pod.
  extraEnv: []
  # Additional volumes of the pods.
  extraVolumes: []
  # Additional mounts of Omma's container.
  extraVolumeMounts: []
  # Additional containers of the pods.
  sidecars: []
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of nodes that the pods may run on.
  nodeSelector: {}
  # Taints that the pods tolerate.
  tolerations: []
  # Replaces the default affinity: different nodes if possible.
  affinity: {}
  # PodDisruptionBudget.
  podDisruptionBudget:
    # Creates the PodDisruptionBudget. Without it, draining two machines at once stops writes.
    enabled: true
    # Most pods that may be unavailable at once. Writes stop if this is more than half of cluster.replication.
    maxUnavailable: 1  # @schema {minimum: 1}
  # Longest startup in seconds, including reading the log. After that, the pod is restarted.
  startupSeconds: 3600  # @schema {minimum: 60}
  # Seconds for which a pod must be ready before the next one is replaced. Must not be shorter than the time for which DNS
  # caches keep names of the cluster, because other pods may use the old address for that long.
  minReadySeconds: 30  # @schema {minimum: 0}
  # Seconds to wait before SIGTERM, until starting coordinators no longer find this pod.
  preStopSeconds: 3  # @schema {minimum: 0, maximum: 60}
  # Seconds for the whole shutdown: the wait above, handing over leaderships, running requests, and the last flush.
  terminationGracePeriodSeconds: 60  # @schema {minimum: 20}

# A pool of pods that only run models, for all shard nodes. They have no data, and may run on spot machines.
encoders:
  # Creates the pool.
  enabled: false
  # Number of pods, unless autoscaling is on.
  replicas: 1  # @schema {minimum: 0}
  # Gives each pod one GPU and the CUDA image, with the resource, the runtime class and the tolerations of shard.gpu.
  gpu: true
  # Scaling by the waiting work, down to no pod. It needs KEDA, and a Prometheus that scrapes monitoring.serviceMonitor.
  autoscaling:
    # URL of that Prometheus; no autoscaling if empty.
    prometheus: ""  # @schema {pattern: "^(https?://.+)?$"}
    # Largest number of pods.
    maxReplicas: 2  # @schema {minimum: 1}
    # Jobs get a pod for each so many images that they have left, and none for less than a hundredth of that.
    jobImagesPerPod: 100000  # @schema {minimum: 100}
    # Puts and queries get a pod for each so many pictures that are in the shard nodes' encoders, and none for less than a tenth.
    imagesPerPod: 300  # @schema {minimum: 10}
    # Seconds without work after which the last pod ends.
    idleSeconds: 600  # @schema {minimum: 0}
  # Resources of a pod, besides its GPU. It loads all models of the cluster, and keeps their files in an emptyDir.
  resources: {requests: {cpu: "2", memory: 4Gi}, limits: {memory: 8Gi}}
  # Additional flags of `omma-shard encoder`, such as --max-batch=64.
  extraArgs: []  # @schema {items: {type: string}}
  # Additional environment variables, as in a pod.
  extraEnv: []
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of nodes that the pods may run on.
  nodeSelector: {}
  # Taints that the pods tolerate.
  tolerations: []

# Models, each by a name that `omma model list` shows, such as siglip2, or as /models/FOLDER of the volume below.
models:
  # Model of new collections; the built-in one if empty. It cannot change after the first install.
  default: ""
  # More models, which a job hands to the cluster after each install and upgrade. These may also be repositories, OWNER/NAME.
  extra: []  # @schema {items: {type: string, pattern: "^[^/]|^/models/."}, uniqueItems: true}
  # URL of a mirror of the model hub; the hub itself if empty.
  hub: ""  # @schema {pattern: "^(https://.+)?$"}
  # Volume that pods mount as /models, such as {persistentVolumeClaim: {claimName: models, readOnly: true}}.
  volume: {}
  # Memory of models in MiB, by their entry above. The chart knows that of the recommended ones on machines of up to 8 cores.
  memoryMib: {}  # @schema {additionalProperties: {type: integer, minimum: 0}}

# Backups of all collections on a schedule, to a bucket or to a volume.
backup:
  # Schedule in cron's format and in UTC, such as "0 3 * * *"; no backups if empty.
  schedule: ""  # @schema {pattern: "^(@.+|([^ ]+ +){4}[^ ]+)?$"}
  # Number of finished backups to keep.
  keep: 7  # @schema {minimum: 1}
  # Bucket for the backups, as s3://BUCKET/PREFIX.
  bucket: ""  # @schema {pattern: "^(s3://.+)?$"}
  # URL of the object store; Amazon's if empty. With http://, backups travel unencrypted.
  endpoint: ""  # @schema {pattern: "^(https?://.+)?$"}
  # Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_REGION.
  existingSecret: ""
  # Annotations of the ServiceAccount of backups and the toolbox, such as a role with access to the bucket.
  serviceAccountAnnotations: {}
  # PersistentVolumeClaim for the backups, in place of a bucket. Pods mount it as /backups.
  existingClaim: ""
  # Hours without a finished backup after which the alert OmmaBackupTooOld fires. A backup that runs so long is stopped.
  maxAgeHours: 26  # @schema {minimum: 1}

# The pods with the command line: hooks, tests, backups and the toolbox.
cli:
  # Runs the toolbox: a pod with the admin key and access to the backups, for `kubectl exec`.
  toolbox: false
  # Resources of a pod. A backup takes 15 MiB for each shard group.
  resources: {requests: {cpu: 50m, memory: 64Mi}, limits: {memory: 1Gi}}
  # Additional environment variables, such as https_proxy. Downloads of models get them, too.
  extraEnv: []
  # Priority class of the pods.
  priorityClassName: ""
  # Labels of the pods.
  podLabels: {}
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of nodes that the pods may run on.
  nodeSelector: {}
  # Taints that the pods tolerate.
  tolerations: []
  # ConfigMap with a ca.crt: the authorities to trust for the hub and the object store; the public ones if empty.
  caConfigMap: ""

# Spreads pods over zones if possible.
zoneSpread:
  # Turns spreading on.
  enabled: true
  # Label of the nodes with their zone. From Kubernetes 1.35 on, pods know their zone, but only from
  # topology.kubernetes.io/zone or region: with another label, set OMMA_ZONE in shard.extraEnv.
  topologyKey: topology.kubernetes.io/zone

# TLS for clients, and mutual TLS between coordinators and shard nodes.
tls:
  # Turns TLS on. Without it, anyone on the network can read and change all data, as far as NetworkPolicies permit.
  enabled: true
  # Source of the certificates: generated (by a hook, kept during upgrades), existing (secrets below) or certManager.
  source: generated  # @schema {enum: [generated, existing, certManager]}
  # More names under which clients reach the coordinators. With source generated, delete the secret RELEASE-tls-public before
  # an upgrade that changes them: an existing certificate keeps its names.
  extraNames: []  # @schema {items: {type: string}}
  # Secrets for source existing, each with tls.crt, tls.key and ca.crt.
  existing:
    # Certificate of the public port. Its names must include RELEASE.NAMESPACE.svc, which hooks and tests use.
    public: ""
    # Certificate of the coordinators for shard nodes. Its names must include the URI omma://coordinator.
    coordinator: ""
    # Certificate of the shard nodes. Its names must include the URI omma://shard and the names of the pods.
    shard: ""
    # Certificate of the encoders, if they are enabled. Its names must include the URI omma://encoder.
    encoder: ""
  # Settings for source certManager.
  certManager:
    # Issuer of the public certificate; the chart's own private authority if empty. It must be a private authority that signs
    # names within Kubernetes and provides ca.crt, so not ACME. Peers always use the chart's authority.
    issuer: ""
    # Kind of the issuer.
    kind: Issuer  # @schema {enum: [Issuer, ClusterIssuer]}

# API keys and tokens.
auth:
  # Turns authentication on. Without it, anyone who reaches the public port has all permissions.
  enabled: true
  # Secret with the file of API keys under `keys`, and a key for the chart's hooks and tests under `admin`. If empty, a hook
  # generates it, and upgrades keep it.
  existingSecret: ""
  # Tokens (JWT) of an identity provider, in addition to the keys.
  jwt:
    # The tokens' claim iss; no tokens are accepted if empty.
    issuer: ""
    # The tokens' claim aud.
    audience: ""
    # ConfigMap with the issuer's public keys under jwks.json. Coordinators follow its changes.
    jwksConfigMap: ""

# NetworkPolicies close the shard nodes' port to all but this release's pods, if the network plugin enforces them.
networkPolicy:
  # Creates the NetworkPolicies.
  enabled: true
  # Clients that may use the APIs and the page, as peers of a NetworkPolicy; everybody if empty.
  clients: []
  # Pods that may read metrics; all pods of the Kubernetes cluster by default, none if empty.
  metrics: [{namespaceSelector: {}}]
  # More destinations that all pods may connect to, as egress rules. docs/operations/kubernetes.md lists those that are open already.
  extraEgress: []

# Logs and traces.
telemetry:
  # What to log, such as warn,omma_shard=debug. If empty: Omma's own messages, and only the problems of its libraries.
  log: ""
  # Log as JSON, one object per line.
  logJson: true
  # OTLP/gRPC endpoint for traces, such as http://collector.monitoring:4317; none if empty.
  otlpEndpoint: ""  # @schema {pattern: "^(https?://[^/]+:[0-9]+)?$"}
  # Share of the requests to trace, 0 to 1.
  traceSample: 0.1  # @schema {type: number, minimum: 0, maximum: 1}

# Objects for the Prometheus operator and Grafana.
monitoring:
  # ServiceMonitor, which lets Prometheus read the metrics.
  serviceMonitor:
    # Creates the ServiceMonitor. Needs the operator's resource definitions.
    enabled: false
    # Interval of the requests: up to 60s, or 1m. With a longer one, alerts would miss events.
    interval: 15s  # @schema {pattern: "^(([1-9]|[1-5][0-9]|60)s|1m)$"}
    # Labels that the operator selects by.
    labels: {}
  # PrometheusRule with alerts.
  prometheusRule:
    # Creates the alerts. Needs the operator's resource definitions.
    enabled: false
    # Labels that the operator selects by.
    labels: {}
  # Dashboards, as a ConfigMap for Grafana's sidecar.
  dashboards:
    # Creates the dashboards.
    enabled: false
    # Labels that the sidecar selects by.
    labels: {grafana_dashboard: "1"}
