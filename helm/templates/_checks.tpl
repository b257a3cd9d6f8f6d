{{/* Validation that the schema cannot express. Included once, by the shard StatefulSet. */}}

{{- define "omma.checks" -}}
{{- include "omma.checkNames" . -}}
{{- include "omma.checkNodes" . -}}
{{- include "omma.checkBudgets" . -}}
{{- include "omma.checkSecurity" . -}}
{{- include "omma.checkHttp" . -}}
{{- include "omma.checkModels" . -}}
{{- include "omma.checkBackup" . -}}
{{- include "omma.checkScaleDown" . -}}
{{- include "omma.checkDisks" . -}}
{{- end -}}

{{- define "omma.checkNames" -}}
{{- $name := include "omma.fullname" . -}}
{{- if not (regexMatch "^[a-z]([-a-z0-9]*[a-z0-9])?$" $name) -}}
{{- fail (printf "%s is not a valid name for a Service, which has letters a-z, digits and hyphens, and begins with a letter. Choose another name for the release, or set fullnameOverride." $name) -}}
{{- end -}}
{{- range $label, $_ := .Values.commonLabels -}}
{{- if regexMatch `^(app.kubernetes.io/(name|instance|component|version|managed-by)|helm.sh/chart|omma.io/metrics)$` $label -}}
{{- fail (printf "The chart sets the label %s itself. Remove it from commonLabels." $label) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "omma.checkNodes" -}}
{{- $shard := .Values.shard -}}
{{- $replicas := int $shard.replicas -}}
{{- $replication := int .Values.cluster.replication -}}
{{- if lt $replicas $replication -}}
{{- fail (printf "shard.replicas (%d) is below cluster.replication (%d): each replica of a group needs its own node. Raise shard.replicas, or lower cluster.replication." $replicas $replication) -}}
{{- end -}}
{{- $key := .Values.zoneSpread.topologyKey -}}
{{- if and .Values.zoneSpread.enabled (not (include "omma.zoneLabel" .)) (not (include "omma.isOverridden" (dict "values" $shard "env" "OMMA_ZONE"))) -}}
{{- fail (printf "zoneSpread.topologyKey is %s, but Kubernetes only copies the labels topology.kubernetes.io/zone and topology.kubernetes.io/region from nodes to pods, so shard nodes would not know their zone. Use one of these labels, or set OMMA_ZONE in shard.extraEnv." $key) -}}
{{- end -}}
{{- range $component := list "coordinator" "shard" -}}
{{- $values := index $.Values $component -}}
{{- if ge (int $values.preStopSeconds) (sub (int $values.terminationGracePeriodSeconds) 10 | int) -}}
{{- fail (printf "%s.terminationGracePeriodSeconds (%d) must exceed %s.preStopSeconds (%d) by more than 10 seconds, which the process needs to shut down." $component (int $values.terminationGracePeriodSeconds) $component (int $values.preStopSeconds)) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Validates the PodDisruptionBudgets and the autoscaling. */}}
{{- define "omma.checkBudgets" -}}
{{- $shard := .Values.shard.podDisruptionBudget -}}
{{- $replicas := int .Values.shard.replicas -}}
{{- $replication := int .Values.cluster.replication -}}
{{- $applied := include "omma.appliedReplication" . | int -}}
{{- if and $shard.enabled $applied (lt $applied $replication) (gt (int $shard.maxUnavailable) (max 1 (div $applied 2) | int)) -}}
{{- fail (printf "Groups have only %d replicas until the new ones are copied. Raise shard.podDisruptionBudget.maxUnavailable in a later upgrade, once `omma cluster replication` shows that they are." $applied) -}}
{{- end -}}
{{- if and $shard.enabled (gt $replication 1) (gt (int $shard.maxUnavailable) (div $replication 2 | int)) -}}
{{- fail (printf "shard.podDisruptionBudget.maxUnavailable (%d) lets a group lose its majority, which stops its writes. At most %d of %d replicas may be unavailable." (int $shard.maxUnavailable) (div $replication 2) $replication) -}}
{{- end -}}
{{- if and $shard.enabled (gt $replicas 1) (ge (int $shard.maxUnavailable) $replicas) -}}
{{- fail (printf "shard.podDisruptionBudget.maxUnavailable (%d) lets all %d shard nodes be unavailable at once." (int $shard.maxUnavailable) $replicas) -}}
{{- end -}}
{{- $coordinator := .Values.coordinator -}}
{{- $minReplicas := int (include "omma.minCoordinators" .) -}}
{{- $maxUnavailable := int $coordinator.podDisruptionBudget.maxUnavailable -}}
{{- if and $coordinator.podDisruptionBudget.enabled (gt $minReplicas 1) (ge $maxUnavailable $minReplicas) -}}
{{- fail (printf "coordinator.podDisruptionBudget.maxUnavailable (%d) lets all %d coordinators be unavailable at once, which would take the API offline. At most %d may be unavailable." $maxUnavailable $minReplicas (sub $minReplicas 1)) -}}
{{- end -}}
{{- include "omma.checkAutoscaling" (dict "key" "coordinator" "autoscaling" $coordinator.autoscaling "resources" $coordinator.resources) -}}
{{- if .Values.readReplicas.enabled -}}
{{- $resources := (include "omma.readReplicaValues" . | fromJson).resources -}}
{{- include "omma.checkAutoscaling" (dict "key" "readReplicas" "autoscaling" .Values.readReplicas.autoscaling "resources" $resources) -}}
{{- end -}}
{{- end -}}

{{/* Validates a HorizontalPodAutoscaler: (dict "key" "coordinator" "autoscaling" VALUES "resources" VALUES). */}}
{{- define "omma.checkAutoscaling" -}}
{{- $autoscaling := .autoscaling -}}
{{- if and $autoscaling.enabled (gt (int $autoscaling.minReplicas) (int $autoscaling.maxReplicas)) -}}
{{- fail (printf "%s.autoscaling.minReplicas (%d) is above maxReplicas (%d)." .key (int $autoscaling.minReplicas) (int $autoscaling.maxReplicas)) -}}
{{- end -}}
{{- $resources := .resources | default dict -}}
{{- if and $autoscaling.enabled (not (or (dig "requests" "cpu" "" $resources) (dig "limits" "cpu" "" $resources))) -}}
{{- fail (printf "%s.autoscaling needs a CPU request to measure utilization: set %s.resources.requests.cpu." .key .key) -}}
{{- end -}}
{{- end -}}

{{- define "omma.checkSecurity" -}}
{{- $tls := .Values.tls -}}
{{- if and .Values.auth.enabled (not $tls.enabled) -}}
{{- fail "auth.enabled without tls.enabled would send API keys in plain text. Turn TLS on, or both off." -}}
{{- end -}}
{{- if and .Values.monitoring.serviceMonitor.enabled .Values.networkPolicy.enabled (not .Values.networkPolicy.metrics) -}}
{{- fail "The NetworkPolicies would block the scrapes of monitoring.serviceMonitor. List Prometheus in networkPolicy.metrics, such as [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]." -}}
{{- end -}}
{{- $jwt := .Values.auth.jwt -}}
{{- if and (values $jwt | compact) (not (and $jwt.issuer $jwt.audience .Values.auth.enabled)) -}}
{{- fail "auth.jwt needs issuer and audience, and auth.enabled." -}}
{{- end -}}
{{- if and $jwt.issuer (not $jwt.jwksConfigMap) (not (hasPrefix "https://" $jwt.issuer)) -}}
{{- fail "auth.jwt.issuer must be an https:// URL for OIDC discovery. Correct it, or set auth.jwt.jwksConfigMap." -}}
{{- end -}}
{{- if and $jwt.caConfigMap $jwt.jwksConfigMap -}}
{{- fail "auth.jwt.caConfigMap is for OIDC discovery, which auth.jwt.jwksConfigMap turns off. Remove one of them." -}}
{{- end -}}
{{- if and $tls.enabled (ne $tls.source "generated") -}}
{{- range $name := include "omma.certificateComponents" . | splitList " " -}}
{{- if and (eq $tls.source "existing") (not (index $tls.existing $name)) -}}
{{- fail (printf "tls.source is existing, but tls.existing.%s is empty. Set it to a secret with tls.crt, tls.key and ca.crt, or choose another tls.source." $name) -}}
{{- end -}}
{{- include "omma.checkSecret" (dict "root" $ "secret" (include "omma.tlsSecret" (dict "root" $ "name" $name)) "keys" (list "tls.crt" "tls.key" "ca.crt")) -}}
{{- end -}}
{{- end -}}
{{- if and .Values.auth.enabled .Values.auth.existingSecret -}}
{{- include "omma.checkSecret" (dict "root" . "secret" .Values.auth.existingSecret "keys" (list "keys" "admin")) -}}
{{- if .Values.backup.schedule -}}
{{- include "omma.checkSecret" (dict "root" . "secret" .Values.auth.existingSecret "keys" (list "backup")) -}}
{{- end -}}
{{- end -}}
{{- if and $tls.enabled (eq $tls.source "certManager") $tls.certManager.issuer -}}
{{- include "omma.checkIssuer" . -}}
{{- end -}}
{{- end -}}

{{- define "omma.checkHttp" -}}
{{- $http := .Values.http -}}
{{- if and (or $http.ingress.enabled $http.route.parentRefs) (not (and $http.enabled $http.hosts)) -}}
{{- fail "An Ingress or a route needs http.enabled, and its host names in http.hosts." -}}
{{- end -}}
{{- if and $http.enabled (eq (int $http.port) (int .Values.coordinator.service.port)) -}}
{{- fail "http.port and coordinator.service.port are ports of one service, so they must differ." -}}
{{- end -}}
{{- end -}}

{{/* Checks that a secret has the keys that pods mount, if Helm can see it. Without them, pods would wait forever. */}}
{{- define "omma.checkSecret" -}}
{{- $existing := lookup "v1" "Secret" .root.Release.Namespace .secret -}}
{{- range $key := ternary .keys list (not (empty $existing)) -}}
{{- if not (index ($existing.data | default dict) $key) -}}
{{- $hint := ternary " Public authorities and ACME provide no ca.crt: use a private authority." "" (eq $key "ca.crt") -}}
{{- fail (printf "The secret %s has no %s, which pods need.%s" $.secret $key $hint) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* Rejects ACME issuers, which cannot sign the cluster-internal names that the chart's hooks and tests use. */}}
{{- define "omma.checkIssuer" -}}
{{- with .Values.tls.certManager -}}
{{- if $.Capabilities.APIVersions.Has "cert-manager.io/v1" -}}
{{- $existing := lookup "cert-manager.io/v1" .kind (ternary "" $.Release.Namespace (eq .kind "ClusterIssuer")) .issuer -}}
{{- if dig "spec" "acme" "" $existing -}}
{{- fail (printf "tls.certManager.issuer %s is an ACME issuer. ACME does not sign cluster-internal names (%s) and provides no ca.crt: use the issuer of a private authority, or leave it empty. For public names, terminate TLS at an ingress or gateway." .issuer (include "omma.serviceName" $)) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "omma.checkScaleDown" -}}
{{- $replicas := int .Values.shard.replicas -}}
{{- $current := int (include "omma.currentShardReplicas" .) -}}
{{- if and (eq .Values.shard.scaleDown "reject") (gt $current $replicas) -}}
{{- $last := include "omma.shardAddress" (dict "root" . "ordinal" (sub $current 1)) -}}
{{- fail (printf "Reducing shard.replicas from %d to %d would remove pods that hold data. First run `omma cluster drain` for each of them, the last one first (%s), then upgrade with --set shard.scaleDown=unsafe. Or set shard.scaleDown=drain, so that the chart drains them." $current $replicas $last) -}}
{{- end -}}
{{- end -}}

{{/* Rejects a changed volume size early. Kubernetes would reject it too, but only after the hooks have run. */}}
{{- define "omma.checkDisks" -}}
{{- $desired := .Values.shard.persistence.size -}}
{{- $name := include "omma.shard" . -}}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $hasVolumes := true -}}
{{- if include "omma.resetsShards" . -}}
{{- $hasVolumes = false -}}
{{- range include "omma.shardPodNames" (dict "root" . "replicas" $statefulSet.spec.replicas "prefix" "data-") | fromJsonArray -}}
{{- if dig "spec" "volumeName" "" (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace .) -}}{{- $hasVolumes = true -}}{{- end -}}
{{- end -}}
{{- end -}}
{{- range ternary (dig "spec" "volumeClaimTemplates" list $statefulSet) list $hasVolumes -}}
{{- $current := .spec.resources.requests.storage -}}
{{- $mib := include "omma.mebibytes" $current | int64 -}}
{{- if lt (include "omma.mebibytes" $desired | int64) $mib -}}
{{- fail (printf "shard.persistence.size is %s, but the existing disks have %v and cannot be made smaller. Keep it at %v." $desired $current $current) -}}
{{- else if gt (include "omma.mebibytes" $desired | int64) $mib -}}
{{- $patch := printf `{"spec":{"resources":{"requests":{"storage":"%s"}}}}` $desired -}}
{{- fail (printf "Kubernetes cannot change the size of a StatefulSet's disks, here from %v to %s. First enlarge the disk of each pod: `kubectl --namespace %s patch pvc data-%s-0 --patch '%s'`, and so on. Then run `kubectl --namespace %s delete statefulset %s --cascade=orphan`, which keeps pods and disks, and upgrade again." $current $desired $.Release.Namespace $name $patch $.Release.Namespace $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/*
The StatefulSet's current replica count: 0 if it does not exist or is about to be reset, or -1 without cluster access
(helm template). Only a list lookup can tell a missing StatefulSet from missing access.
*/}}
{{- define "omma.currentShardReplicas" -}}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "omma.shard" .) -}}
{{- if include "omma.resetsShards" . -}}0
{{- else if $statefulSet -}}{{ $statefulSet.spec.replicas }}
{{- else if .Release.IsInstall -}}0
{{- else if lookup "apps/v1" "StatefulSet" .Release.Namespace "" -}}0
{{- else -}}-1
{{- end -}}
{{- end -}}

{{/* The minimum number of coordinators. */}}
{{- define "omma.minCoordinators" -}}
{{- $values := .Values.coordinator -}}
{{- ternary (int $values.autoscaling.minReplicas) (int $values.replicas) $values.autoscaling.enabled -}}
{{- end -}}

{{/* Whether extraEnv or extraArgs set a variable or flag: (dict "values" .Values.shard "env" NAME "flag" NAME). */}}
{{- define "omma.isOverridden" -}}
{{- range .values.extraEnv -}}{{- if eq .name $.env -}}true{{- end -}}{{- end -}}
{{- if .flag -}}
{{- range .values.extraArgs -}}{{- if or (eq . $.flag) (hasPrefix (printf "%s=" $.flag) .) -}}true{{- end -}}{{- end -}}
{{- end -}}
{{- end -}}
