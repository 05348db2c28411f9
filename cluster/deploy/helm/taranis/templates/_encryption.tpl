{{/* The members' encryption.mode. */}}
{{- define "taranis.encryptionMode" -}}
{{- dig "TARANIS_ENCRYPTION" .Values.encryption.mode (.Values.env | default dict) | toString | lower -}}
{{- end -}}

{{/* The Secret with the members' keys. It is empty without encryption. */}}
{{- define "taranis.secretName" -}}
{{- if ne (include "taranis.encryptionMode" .) "off" -}}
{{- .Values.encryption.secretName | default (printf "%s-generated-keys" (include "taranis.name" .)) -}}
{{- end -}}
{{- end -}}

{{/* This is not empty if the chart provides the keys. */}}
{{- define "taranis.generatesKeys" -}}
{{- if and (include "taranis.secretName" .) (not .Values.encryption.secretName) }}yes{{ end -}}
{{- end -}}

{{/* Refuses an upgrade after which a restarted pod could not talk to the others. */}}
{{- define "taranis.checkEncryption" -}}
{{- $live := include "taranis.live" . | fromJson }}
{{- $mode := include "taranis.encryptionMode" . }}
{{- range $id := until (int (dig "spec" "replicas" 0 $live)) }}
{{- $name := printf "%s-%d" (include "taranis.name" $) $id }}
{{- $spec := dig "spec" $live.spec.template.spec (lookup "v1" "Pod" $.Release.Namespace $name) }}
{{- $before := "off" }}
{{- range $spec.containers }}
{{- range .env }}
{{- if eq .name "TARANIS_ENCRYPTION" }}{{ $before = lower (toString .value) }}{{ end }}
{{- end }}
{{- end }}
{{- if and (eq $before "off") (eq $mode "require") }}
{{- fail (printf "%s runs without encryption, so it could not talk to a pod that requires it. First upgrade with encryption.mode=prefer, and restart all pods and then the clients. To stay without encryption, set encryption.mode=off." $name) }}
{{- end }}
{{- if and (eq $before "require") (eq $mode "off") }}
{{- fail (printf "%s requires encryption, so it could not talk to a pod without it. First upgrade with encryption.mode=prefer, and restart all pods." $name) }}
{{- end }}
{{- range $spec.volumes }}
{{- $secret := dig "secret" "secretName" "" . }}
{{- if and (eq .name "keys") (ne $before "off") (include "taranis.generatesKeys" $) (ne $secret (include "taranis.secretName" $)) }}
{{- fail (printf "%s has the keys of the Secret %s, so it would refuse the chart's own. Keep the release's values with --reuse-values, or set encryption.secretName." $name $secret) }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}
