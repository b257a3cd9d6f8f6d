{{- $current := int (include "omma.currentShardReplicas" .) -}}
{{- $desired := int .Values.shard.replicas -}}
{{- $inUse := int (include "omma.shardsInUse" .) -}}
{{- /*
Drain before an upgrade that removes pods, or if the current count is unknown. Also drain after an interrupted upgrade,
to replace a Job that may still be running. Always drain before a rollback to this revision: it runs the hooks rendered
now, and may come from a revision with more pods.
*/ -}}
{{- if eq .Values.shard.scaleDown "drain" }}
{{- $scalesDown := and (not .Release.IsInstall) (or (eq $current -1) (gt $current $desired) (lt $inUse $current)) }}
---
# Moves all data off the pods that will be removed. If this fails, the upgrade or rollback does not happen.
{{ include "omma.scaleJob" (dict "root" . "name" "drain" "on" (ternary "pre-upgrade,pre-rollback" "pre-rollback" $scalesDown) "from" $desired "below" 1000000 "mayRemoveNothing" (not $scalesDown)) }}
{{- else if eq .Values.shard.scaleDown "reject" }}
---
# An upgrade is rejected when the chart is rendered, but a rollback renders nothing.
{{ include "omma.scaleJob" (dict "root" . "name" "reject" "on" "pre-rollback" "from" $desired "below" 1000000 "mayRemoveNothing" true) }}
{{- end }}
{{- /*
Undrain after an upgrade that adds pods back, or if the current count is unknown, and after every rollback to this
revision.
*/ -}}
{{- $scalesUp := and (not .Release.IsInstall) (or (eq $current -1) (and (gt $current 0) (lt $inUse $desired))) }}
---
# Reactivates the remaining pods that a hook has drained. Manually drained nodes stay drained.
{{ include "omma.scaleJob" (dict "root" . "name" "undrain" "on" (ternary "post-upgrade,post-rollback" "post-rollback" $scalesUp) "below" $desired) }}
{{- $replication := toString .Values.cluster.replication }}
{{- $changesReplication := and (ne $current 0) (ne (include "omma.appliedReplication" .) $replication) }}
---
# Sets the replication factor if this revision changes it. Otherwise, one that was set by hand stays.
{{ include "omma.scaleJob" (dict "root" . "name" "replicate" "on" (ternary "post-upgrade,post-rollback" "post-rollback" $changesReplication) "weight" 1) }}
{{- if gt $current 0 }}
---
# Records what will be drained, so that the next upgrade or rollback knows it even if this one is interrupted.
{{ include "omma.drainState" (dict "root" . "on" "pre-upgrade" "weight" -6 "from" (min $inUse $desired) "replication" (ternary "unknown" $replication $changesReplication)) }}
{{- end }}
---
# Records the final state.
{{ include "omma.drainState" (dict "root" . "on" "post-upgrade,post-rollback" "weight" 5 "from" $desired "replication" $replication) }}
