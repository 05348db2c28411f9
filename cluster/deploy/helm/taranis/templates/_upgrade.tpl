{{/* The installed StatefulSet as JSON. It is {} in a new release, and under `helm template`. */}}
{{- define "taranis.live" -}}
{{- lookup "apps/v1" "StatefulSet" .Release.Namespace (include "taranis.name" .) | toJson -}}
{{- end -}}

{{/* Refuses a change of `members` that could lose data or the majority. */}}
{{- define "taranis.checkMembers" -}}
{{- $live := include "taranis.live" . | fromJson }}
{{- $members := int .Values.members }}
{{- $before := int (dig "spec" "replicas" 0 $live) }}
{{- if and $before (ne $before $members) }}
{{- $refused := printf "members cannot change from %d to %d" $before $members }}
{{- if ne (lower (include "taranis.env" . | fromJson).TARANIS_MEMBERSHIP_MODE) "roster" }}
{{- fail (printf "%s without a roster. Remove TARANIS_MEMBERSHIP_MODE from env first." $refused) }}
{{- end }}
{{- range $id := until $before }}
{{- $name := printf "%s-%d" (include "taranis.name" $) $id }}
{{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}
{{- $spec := dig "spec" $live.spec.template.spec $pod }}
{{- if not (contains "{\"name\":\"taranis_membership_mode\",\"value\":\"roster\"}" (toJson $spec | lower)) }}
{{- fail (printf "%s, because %s has static members. Upgrade with members=%d, and restart all pods first." $refused $name $before) }}
{{- end }}
{{- range dig "status" "conditions" list $pod }}
{{- if and (ge $id $members) (eq .type "Ready") (eq .status "True") }}
{{- fail (printf "%s, because %s is still a voter. Run `taranis cluster remove %d` first." $refused $name $id) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
