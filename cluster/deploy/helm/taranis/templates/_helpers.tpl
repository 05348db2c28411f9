{{/* The name of all objects. It leaves room for the suffixes that a StatefulSet adds. */}}
{{- define "taranis.name" -}}
{{- $name := ternary .Release.Name (printf "%s-taranis" .Release.Name) (contains "taranis" .Release.Name) -}}
{{- $name | replace "." "-" | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{- define "taranis.selector" -}}
app.kubernetes.io/name: taranis
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "taranis.labels" -}}
{{ include "taranis.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/*
The members' hostnames, separated by spaces. They are complete, because the kubelet writes a pod's
own complete name into its /etc/hosts, so that it resolves before DNS has it.
*/}}
{{- define "taranis.hosts" -}}
{{- $name := include "taranis.name" . -}}
{{- range $id := until (int .Values.members) -}}
{{- if $id }} {{ end -}}
{{- printf "%s-%d.%s.%s.svc.%s" $name $id $name $.Release.Namespace $.Values.clusterDomain -}}
{{- end -}}
{{- end -}}

{{- define "taranis.members" -}}
{{- range $id, $host := splitList " " (include "taranis.hosts" .) -}}
{{- if $id }}|{{ end -}}
{{ $id }},{{ $host }}:9002,{{ $host }}:9003,{{ $host }}:9004,{{ $host }}:0,{{ $host }}:9005
{{- end -}}
{{- end -}}

{{- define "taranis.ingressEndpoints" -}}
{{- range $id, $host := splitList " " (include "taranis.hosts" .) -}}
{{- if $id }},{{ end -}}
{{ $id }}={{ $host }}:9002
{{- end -}}
{{- end -}}

{{/* A value as text. Helm would print a large number as a float with an exponent. */}}
{{- define "taranis.text" -}}
{{- if kindIs "float64" . }}{{ int64 . }}{{ else }}{{ . }}{{ end -}}
{{- end -}}
