{{/* How shard pods are replaced. files/hooks/rollout.sh explains the mechanism. */}}

{{/*
Helm applies the strategy together with the pod template, so no upgrade or rollback can start Kubernetes' own rolling
update. Without access to the cluster (helm template), no hook would switch back to it.
*/}}
{{- define "omma.updateStrategy" -}}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace "" -}}
{type: OnDelete}
{{- else -}}
{type: RollingUpdate, rollingUpdate: {partition: 0}}
{{- end -}}
{{- end -}}

{{/* The names of the first shard pods or their claims, as JSON: (dict "root" . "replicas" 3 "prefix" "data-"). */}}
{{- define "omma.shardPodNames" -}}
{{- $names := list -}}
{{- range until (int .replicas) -}}
{{- $names = append $names (printf "%s%s-%d" ($.prefix | default "") (include "omma.shard" $.root) .) -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/*
The template of a pod that runs rollout.sh, with the account from omma.apiAccess:
(dict "root" . "component" "reset" "action" "reset" "replicas" 3 "restartPolicy" "Never").
*/}}
{{- define "omma.rolloutPod" -}}
{{- $context := dict "root" .root "component" .component "values" .root.Values.cli -}}
metadata:
  {{- include "omma.podMetadata" $context | nindent 2 }}
spec:
  restartPolicy: {{ .restartPolicy }}
  serviceAccountName: {{ include "omma.fullname" .root }}-{{ .component }}
  automountServiceAccountToken: true
  {{- include "omma.podSettings" $context | nindent 2 }}
  containers:
    - name: {{ .action }}
      {{- include "omma.cliContainer" .root | nindent 6 }}
      command: [tini, -g, --, sh, -c, {{ .root.Files.Get "files/hooks/rollout.sh" | quote }}, rollout.sh]
      args: [{{ .action }}]
      env:
        - {name: NAMESPACE, value: {{ .root.Release.Namespace | quote }}}
        - {name: NAME, value: {{ include "omma.shard" .root | quote }}}
        - {name: REPLICAS, value: {{ int .replicas | quote }}}
      volumeMounts:
        - {name: tmp, mountPath: /tmp}
  volumes:
    - name: tmp
      emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- end -}}

{{/*
Whether this upgrade corrects a failed first install in a way that replacing pods cannot: Kubernetes does not update a
StatefulSet's volumes, and the nodes of a cluster that has not formed can neither be drained nor learn of other peers.
*/}}
{{- define "omma.resetsShards" -}}
{{- $statefulSet := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "omma.shard" .) -}}
{{- $resets := false -}}
{{- if and $statefulSet .Release.IsUpgrade (not (dig "status" "readyReplicas" 0 $statefulSet)) -}}
{{- $shard := .Values.shard -}}
{{- $resets = ne (int $statefulSet.spec.replicas) (int $shard.replicas) -}}
{{- range $statefulSet.spec.volumeClaimTemplates -}}
{{- $mib := include "omma.mebibytes" .spec.resources.requests.storage -}}
{{- $resized := ne $mib (include "omma.mebibytes" $shard.persistence.size) -}}
{{- $resets = or $resets $resized (ne (.spec.storageClassName | default "") $shard.persistence.storageClass) -}}
{{- end -}}
{{- /*
A cluster can form after its install has timed out, so removing pods needs proof that it has not: forming takes all
pods, and one has never had a volume.
*/ -}}
{{- if lt (int $shard.replicas) (int $statefulSet.spec.replicas) -}}
{{- $resets = false -}}
{{- range include "omma.shardPodNames" (dict "root" . "replicas" $statefulSet.spec.replicas "prefix" "data-") | fromJsonArray -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $.Release.Namespace . -}}
{{- $resets = or $resets (not (dig "spec" "volumeName" "" $claim)) -}}
{{- end -}}
{{- end -}}
{{- /* Only Helm's history tells a cluster that has not formed from one that is down. */ -}}
{{- range untilStep 1 (int .Release.Revision) 1 -}}
{{- if $resets -}}
{{- $record := lookup "v1" "Secret" $.Release.Namespace (printf "sh.helm.release.v1.%s.v%d" $.Release.Name .) -}}
{{- $resets = eq (dig "metadata" "labels" "status" "" $record) "failed" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if and $resets (gt (int .Release.Revision) 1) -}}true{{- end -}}
{{- end -}}
